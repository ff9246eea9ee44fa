/* Saves the foreign files of the data directory from a start, its replay and a snapshot transfer.
 *
 * Those remove whatever is in their way, and every file that is named like an unknown database. That is right for a file that this
 * node has made and that comes again. So one walk comes first, and finds the files whose paths the node cannot account for. Each
 * that would be removed moves to DATA/.dqlitefs/foreign-N, below its own path. All others stay where they are.
 */
#ifndef WALREPL_SNAPSHOT_FOREIGN_H
#define WALREPL_SNAPSHOT_FOREIGN_H

#include "base/wrep.h"
#include "snapshot/name_history.h"

/* `h` has the manifest that is to be restored. `complete` adds all other paths that the node has used, and returns 0 or -errno. It
 * is called only if the manifest leaves a file unexplained. A missing file of the manifest becomes moved-ID, if it lies at a
 * path that the log gives to no other file. Returns 0 or -errno. [applier, and before it begins] */
int wrep_foreign_set_aside(struct wrep *w, struct wrep_name_history *h, int (*complete)(void *ctx),
			   void *ctx);

#endif
