/* Keeps a database in WAL mode from changing during a backup's pause, without a lock that would fail its writers.
 *
 * Each write to the -wal waits, unless it belongs to a commit that the wal-index has yet to show. So once the wal-index shows
 * the last commit, readers see that state until the pause ends.
 *
 * A transaction over attached databases commits them one after another, and no request shows which commit is its last. Only the
 * release of its write locks does. So while a process holds several of those locks, fences replace the delay there.
 * One closed fence is enough, and the process may be waiting for it with another lock held.
 */
#ifndef WALREPL_DB_WAL_DELAY_H
#define WALREPL_DB_WAL_DELAY_H

#include "db/db.h"
#include "guarded.h"

/* Does the delay replace the fence of this database now? Only while the pause alone keeps its writers from beginning. */
bool wrep_wal_delay_applies(const struct wrep_db *db) REQUIRES(db->lock);
/* Begins or ends the delay, as wrep_wal_delay_applies() says, and returns that. [applier] */
bool wrep_wal_delay_settle(struct wrep_db *db) REQUIRES(db->lock);
/* Is it certain that a new reader sees the last commit, and that no other is under way? */
bool wrep_wal_delay_is_still(struct wrep_db *db) REQUIRES(db->lock);
/* May writes to the -wal go ahead? The code that makes it so calls wrep_waits_look(). */
bool wrep_wal_delay_is_over(struct wrep_db *db) REQUIRES(db->lock);
/* May the delay have stopped a transaction between two of its databases? Notes for wrep_wal_delay_settle() which
 * databases share a writer now. True if some do, or did at the last call, or memory is short. [applier; no lock held] */
bool wrep_wal_delay_may_split(struct wrep *w);

#endif
