/* Tells the host of changed names that no application of this node asked for. The kernel caches names, and learns of
 * a change by itself only from the answer to its own request.
 *
 * Called by the applier, without w->lock or a database's lock. Nothing here waits for the kernel.
 */
#ifndef WALREPL_DB_ANNOUNCE_H
#define WALREPL_DB_ANNOUNCE_H

#include "base/path.h"
#include "db/db.h"

/* Call it with true before a rename becomes visible, and with false once it is announced. See wrep_rename_is_unannounced(). */
void wrep_announce_set_due(struct wrep *w, bool is_due);
/* `path` leads to something else now, or to nothing. The directory that it is in still exists. */
void wrep_announce_name(struct wrep *w, const char *path);
/* The directory has a new path. Its previous path is announced separately. */
void wrep_announce_dir(struct wrep_dir *d);
/* A stale node is about to carry out `m`, which gives these directories new paths. */
void wrep_announce_outdated_dirs(struct wrep *w, const struct wrep_move *m);
/* The file of `db` has a new path, and is the same incarnation. Only a stale node needs to say so: a lookup there may have found
 * the previous path after the rename had returned. */
void wrep_announce_file(struct wrep_db *db);
/* The path of any directory may lead to something else after a snapshot transfer. */
void wrep_announce_all_dirs(struct wrep *w);

#endif
