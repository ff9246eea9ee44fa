/* Tells the host of changed names that no application of this node asked for. The kernel caches names, and learns of
 * a change by itself only from the answer to its own request.
 *
 * Called by the applier, without w->lock or a database's lock. Nothing here waits for the kernel.
 */
#ifndef WALREPL_DB_ANNOUNCE_H
#define WALREPL_DB_ANNOUNCE_H

#include "base/path.h"
#include "db/db.h"

/* Sets whether the host has yet to be told of a rename: true before that is visible, and false afterwards. See
 * wrep_rename_is_unannounced(). */
void wrep_announce_set_due(struct wrep *w, bool is_due);
/* Tells the host that `path` now leads to something else, or to nothing. Its directory still exists. */
void wrep_announce_name(struct wrep *w, const char *path);
/* Tells the host the directory's new path. Its previous path is announced separately. */
void wrep_announce_dir(struct wrep_dir *d);
/* Tells the host of each directory that `m` is about to move on a stale node. */
void wrep_announce_outdated_dirs(struct wrep *w, const struct wrep_move *m);
/* Tells the host that the file of `db` has a new path, and is the same incarnation. Only a stale
 * node needs to: a lookup there may have found the previous path after the rename had returned. */
void wrep_announce_file(struct wrep_db *db);
/* Announces the path of every directory, because any may lead to something else after a snapshot transfer. */
void wrep_announce_all_dirs(struct wrep *w);

#endif
