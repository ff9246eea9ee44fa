/* A -wal that grows and grows: somebody reads in a transaction that does not end, so that no checkpoint can start it
 * over, or nobody checkpoints it. Both are the applications' doing, as on a local disk, and harm nobody else; but the
 * disk fills, and reading becomes slow. All functions: no lock held, because finding the reader is slow.
 */
#ifndef WALREPL_DB_LONG_WAL_H
#define WALREPL_DB_LONG_WAL_H

#include "db/db.h"

/* How much of the -wal is in use, when that is many times what SQLite lets gather by itself; else 0. `process`: who reads
 * in it, for people, or "". */
uint64_t wrep_long_wal(struct wrep_db *db, char process[WREP_PROCESS_SIZE]);

/* Now and then: a line where that begins. */
void wrep_long_wal_watch(struct wrep_db *db);

#endif
