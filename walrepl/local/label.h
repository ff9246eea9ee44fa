/* Which directory a tree of ordinary local files belongs to.
 *
 * .dqlitefs/local is laid out by path. After a crash the node knows the directories of its last snapshot, or none, while the
 * trees belong to later ones. So each tree has a *label*: its directory's ID, in an extended attribute.
 *
 * There are no labels on a file system without extended attributes, nor after an earlier release until the node serves. Such a
 * tree is judged by its path. If that leaves a doubt, a snapshot transfer first saves its files.
 */
#ifndef WALREPL_LOCAL_LABEL_H
#define WALREPL_LOCAL_LABEL_H

#include <stdint.h>

struct wrep;

/* `*id` gets the label of the tree at `path`, or 0 if there is no tree or no label. 0 or -errno. */
int wrep_label_read(struct wrep *w, const char *path, uint64_t *id);

/* Labels the trees that `path` is in. Only a node that serves knows their directories, so any other does nothing. The next
 * call repeats what has failed. No directory may be renamed meanwhile. Takes w->lock. [any thread] */
void wrep_label_above(struct wrep *w, const char *path);
/* The node begins to serve: labels every tree. [applier] */
void wrep_label_all(struct wrep *w);

/* The directory of the tree at `path` is unknown. Links each file with content that lies directly in it, durably, as
 * .dqlitefs/saved/INODE-NAME, and logs that. Without hard links it moves them. Only the operator removes those.
 * 0 or -errno. [applier] */
int wrep_label_save_files(struct wrep *w, const char *path);

#endif
