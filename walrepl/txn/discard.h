/* What was written and not committed is thrown away. */
#ifndef WALREPL_TXN_DISCARD_H
#define WALREPL_TXN_DISCARD_H

#include "db/db.h"

/* Forget what was written and not committed; wrep_txn_unlock() tells the other nodes. db->lock held. */
void wrep_db_drop_overlay(struct wrep_db *db);
/* The same, but a session without a journal is still to be ended. db->lock held. */
void wrep_db_drop_pages(struct wrep_db *db);
/* As wrep_db_drop_overlay(), where the writer may live and has not been refused anything. Without an overlay the request by
 * which he commits would find nothing to do, and succeed. So each of them fails from now on: the sync or close of the
 * database file, the end of the -journal, the removal of the super-journal. The caller then takes these files from the
 * database. db->lock held. */
void wrep_db_lose_overlay(struct wrep_db *db);
/* Did that thread lose a transaction so? It is over from now on: the thread opens a file of the database again, or removes a
 * -journal. That one may be the next writer's by now, and its removal has to fail all the same. db->lock held. */
bool wrep_db_end_lost(struct wrep_db *db, pid_t tid);
/* Nobody has it open any more, nor holds a lock that counts. db->lock held. */
void wrep_db_lose_users(struct wrep_db *db);
/* All who have the database open lose it: the name leads to a new incarnation of its file, and those of
 * its -wal and -shm are forgotten. `lost`: they are to learn that what they wrote is (they learn it anyway
 * where that was not committed yet). False, and nothing happens, while a transaction is undecided, or when the
 * database was removed, so that its names may be another's. The connection of the applier is closed before.
 * Applier only; no lock held. */
bool wrep_db_revoke(struct wrep_db *db, bool lost);
/* The overlay of the database, empty where there was none. db->lock held. */
int wrep_overlay_begin(struct wrep_file *f);

#endif
