/* How local files follow their directories, which are replicated. The ordinary ones of a directory are its *tree*.
 *
 * .dqlitefs/local is laid out by path. After a crash the node knows the directories of its last snapshot, or none, while the
 * trees belong to later ones. So each tree has a *label*: its directory's ID, in an extended attribute.
 *
 * There are no labels on a file system without extended attributes, nor after an earlier release until the node serves. Such a
 * tree is judged by its path. If that leaves a doubt, a snapshot transfer first saves its files.
 */
#ifndef WALREPL_LOCAL_TREE_H
#define WALREPL_LOCAL_TREE_H

#include <stdint.h>
#include "base/path.h"

struct wrep;
struct wrep_manifest;

/* `*id` gets the label of the tree at `path`, or 0 if there is no tree or no label. 0 or -errno. */
int wrep_label_read(struct wrep *w, const char *path, uint64_t *id);

/* Labels the trees that `path` is in. Only a node that serves knows their directories, so any other does nothing. The next
 * call repeats what has failed. No directory may be renamed meanwhile. Takes w->lock. [any thread] */
void wrep_label_above(struct wrep *w, const char *path);
/* Labels every tree, when the node begins to serve. [applier] */
void wrep_label_all(struct wrep *w);

/* Do the options make more files local than temporary ones, such as sockets? */
bool wrep_locals_hold_data(const struct wrep *w);
/* Does the directory contain a local file that prevents its removal? */
bool wrep_locals_are_in(struct wrep *w, const char *path);
/* False: no local file lies at any depth below the path, which need not be a directory's at present. */
bool wrep_locals_may_be_below(struct wrep *w, const char *path);
/* Removes the local files of a directory that is gone. [applier] */
void wrep_locals_end_in(struct wrep *w, const char *path);
/* Makes the directories that wrep_locals_move() will need, while a full disk can still put the move off. 0 or -errno. [applier] */
int wrep_locals_prepare_move(struct wrep *w, const struct wrep_move *m);
/* Moves the local files of a renamed directory, replacing what was there. Open handles continue.
 * Repeating the call changes nothing. 0 or -errno. [applier, and before it begins] */
int wrep_locals_move(struct wrep *w, const struct wrep_move *m);
/* Where one of two exchanged names lies in between (snapshot/exchange.h). No path of the mount begins like that. */
#define WREP_SPARE_NAME ".dqlitefs-exchanged"
/* Makes the tree of the directory `path`, if it has none. 0 or -errno. [applier] */
int wrep_locals_make_tree(struct wrep *w, const char *path);
/* As wrep_locals_move(), for a tree that exists, and a new path that is free or empty. The tree moves last, so its place tells a
 * restart whether the call is complete. */
int wrep_locals_exchange_step(struct wrep *w, const struct wrep_move *m);
/* A descriptor of the tree of ordinary local files, which stays the table's. */
int wrep_locals_fd(const struct wrep *w);

/* How the names that this node knows may lag behind its local files, after a crash. */
struct wrep_dirs_lag {
	uint64_t index; /* the entry that the names are as of */
	/* May a directory have been made at `path` after that entry? */
	bool (*may_have_remade)(struct wrep *w, const char *path, uint64_t index);
};
/* Keeps each tree under its directory's ID, unless it lies where the manifest has that directory. A snapshot transfer
 * has retired the directories, which may come back under other paths, or not at all. 0 or -errno. [applier] */
int wrep_dirs_keep_locals(struct wrep *w, const struct wrep_manifest *m,
			  const struct wrep_dirs_lag *lag);
/* Moves the tree kept for directory `id` to `path`, where that exists now. 0 or -errno. [applier, and before it begins] */
int wrep_locals_return(struct wrep *w, uint64_t id, const char *path);
/* Removes the trees that are still kept for directories up to entry `names_index`, which the names are as of. */
void wrep_locals_drop_kept(struct wrep *w, uint64_t names_index);

#endif
