/* Reports the first query of a joined database to the Raft log, which then lets copiers replace it (state/unqueried.h).
 *
 * A query begins with a lookup of the -journal and the -wal, and the daemon may see nothing else of it. The leader submits the
 * entry, because the reader's node may not write. The lookup waits for that entry, so that it precedes a copy that follows the
 * query. If it does not come, the query continues, and a later one reports again. No lock is held. [any thread]
 */
#ifndef WALREPL_FILE_UNQUERIED_H
#define WALREPL_FILE_UNQUERIED_H

#include "db/db.h"

/* Was this live database joined with its copied side files, and has it had no query since, as far as this node knows? */
bool wrep_db_is_unqueried(struct wrep_db *db);
/* May a lookup of `name`, which is any path, begin the first query of a joined database? */
bool wrep_unqueried_watches(struct wrep *w, const char *name);
/* Reports a first query if the application's lookup of `name` is one, and waits for its entry. 0 or WREP_AGAIN. */
int wrep_unqueried_look_up(struct wrep *w, const char *name, struct wrep_op *op);
/* Reports a query of `db` to the leader. WREP_AGAIN; 0: the entry has come, or the wait has given up. */
int wrep_unqueried_report(struct wrep_db *db, struct wrep_op *op);
/* Submits the entry for a reported query. False: `note` is no such report. [raftlog's thread] */
bool wrep_unqueried_told(struct wrep *w, const struct rlog_note *note);

#endif
