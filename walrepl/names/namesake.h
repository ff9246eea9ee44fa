/* The applier's part in making and removing namesakes (db/namesakes.h). */
#ifndef WALREPL_NAMES_NAMESAKE_H
#define WALREPL_NAMES_NAMESAKE_H

#include "base/work.h"
#include "db/db.h"

/* Orders `work`, the job of the name entry that has just been delivered, with the commits of the file whose side file's name
 * the entry gives or takes. That file may be a database before or afterwards. [raftlog's thread] */
void wrep_namesake_order(struct wrep *w, struct wrep_work *work);

/* Reserves `path`, which may be any name, for the file of entry `index`: a side file of that name ends, and no other is made.
 * Call wrep_namesakes_remove() with `path` when the name is shown, or after a failure. [applier, no database's lock] */
void wrep_namesake_arrives(struct wrep *w, const char *path, uint64_t index);

#endif
