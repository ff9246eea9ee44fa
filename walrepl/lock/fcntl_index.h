/* Does SQLite's routine work on a wal-index, which would cost it several lock calls.
 *
 * The wal-index format allows each change to whoever has certain locks exclusively. While the daemon holds the table's mutex,
 * it has every lock that nobody else has. SQLite then finds what another connection could have left, and does the work itself
 * wherever the daemon has not.
 */
#ifndef WALREPL_LOCK_FCNTL_INDEX_H
#define WALREPL_LOCK_FCNTL_INDEX_H

#include "db/db.h"
#include "locks.h"

/* Call it when `r` has changed a lock of the database's -shm, before the answer. [any thread, no lock held] */
void wrep_index_tend(struct wrep_db *db, const struct wrep_lock_request *r);

#endif
