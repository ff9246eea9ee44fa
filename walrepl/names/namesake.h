/* The applier's part in making and removing namesakes (db/namesakes.h). */
#ifndef WALREPL_NAMES_NAMESAKE_H
#define WALREPL_NAMES_NAMESAKE_H

#include "base/work.h"
#include "db/db.h"

/* `work` carries out the name entry that has just been delivered. If that concerns a namesake, the work is ordered with the commits
 * of the file beside it, which may be a database before or afterwards. [raftlog's thread] */
void wrep_namesake_order(struct wrep *w, struct wrep_work *work);

/* Entry `index` is about to put a file at `path`, which may be any name. A side file of that name ends, and no other is made. The
 * caller calls wrep_namesakes_remove() with `path` when the name is shown, or after a failure. [applier, no database's lock] */
void wrep_namesake_arrives(struct wrep *w, const char *path, uint64_t index);

#endif
