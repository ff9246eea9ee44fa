/* Notices a missed commit: a WAL transaction that its writer believes committed, although the Raft log lacks it.
 *
 * The capture's rule should make that impossible. This check does not use the rule. It accepts three signs as proof:
 *
 * - the wal-index names frames that are not committed;
 * - a frame continues the checksums of a commit frame that is not committed, and is no padding;
 * - a checkpoint copies a page out of such a transaction.
 *
 * A killed writer and a rollback leave none of them. At the first sign the call fails, the host keeps the -wal, and the
 * database's handles are revoked. From then on the host bars writes to the -wal. So at most one commit was wrongly acknowledged.
 *
 * wrep_txn_unlock() is to follow each function. WREP_PENDING: there is proof, and `op` gets -EIO once the -wal is kept.
 */
#ifndef WALREPL_TXN_MISSED_H
#define WALREPL_TXN_MISSED_H

#include "db/db.h"
#include "guarded.h"
#include "pages/wal_chain.h"

/* Checks an application's write to the -wal, before the capture does. 0; WREP_PENDING; -EIO: it builds on frames that the
 * -wal has lost, a revocation is due, or the host bars it. */
int wrep_missed_check_frames(struct wrep_db *db, const struct wrep_wal_write *w, struct wrep_op *op)
	REQUIRES(db->lock);
/* Notes that this write has succeeded without a commit. */
void wrep_missed_note_frames(struct wrep_db *db, const struct wrep_wal_write *w,
			     const struct wrep_op *op) REQUIRES(db->lock);

/* Forgets those writes, because their commit has reached the Raft log although it stays out of this -wal. */
void wrep_missed_forget(struct wrep_db *db) REQUIRES(db->lock);

/* Checks a write to the database file that copies no committed page. 0, WREP_PENDING, or -EIO: a revocation is due. */
int wrep_missed_check_checkpoint(struct wrep_db *db, const struct wrep_wal_write *w,
				 struct wrep_op *op) REQUIRES(db->lock);

/* Checks the wal-index, before a writer leaves or the daemon takes the -wal over. `op` may be NULL. Returns the same. */
int wrep_missed_check_index(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

#endif
