/* Refuses a transaction without a journal that has read an older state, because a close in its process has ended its lock.
 *
 * A commit raises the change counter that it has read. The counter stays or goes back only in a rollback, or in a connection that
 * has made the last commit itself. Both checks pass any other kind of transaction, and log a refusal.
 */
#ifndef WALREPL_TXN_OUTDATED_H
#define WALREPL_TXN_OUTDATED_H

#include "db/db.h"

/* Must the owner's write of `len` bytes at `off` fail? This tells a writer that will not wait for its commit.
 * It may also abort the transaction. */
bool wrep_outdated_refuses_write(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
	REQUIRES(db->lock);
/* Notes a write to the overlay that ends at byte `end`, to detect a rewrite of the first one. */
void wrep_outdated_note_write(struct wrep_db *db, uint64_t end) REQUIRES(db->lock);
/* Must the transaction be aborted instead of committed? `is_synced`: an fsync asks for the commit. */
bool wrep_outdated_refuses_commit(struct wrep_db *db, bool is_synced) REQUIRES(db->lock);
/* Notes the owner's change counter before a journal takes the transaction over, and with it the owner's earlier writes. */
void wrep_outdated_note_journal(struct wrep_db *db) REQUIRES(db->lock);

#endif
