/* Keeps the accepted writes of a regular file through a failed commit, until a later commit succeeds.
 *
 * A program that keeps a journal open relies on this: after a fault, its writes are missing only from the end. So a lost
 * majority or a full disk does not discard them. The transaction is *stalled* instead:
 *
 *                commit fails                   a retry succeeds, or the failed commit arrives late
 *   WRITING ------------------> stalled ------------------------------------------------------------> IDLE
 *                                  |
 *                                  `-- a retry fails, and the writes cannot be kept; another node writes --> ABORTING
 *
 * The timer, fsync, close and each further write retry the commit. A write fails unless its retry succeeds. So the overlay
 * still equals a commit whose outcome was unknown, and nothing is lost if that commit takes effect after all.
 *
 * If the writes are discarded, their handles fail for good (abort.h).
 */
#ifndef WALREPL_TXN_RETRY_H
#define WALREPL_TXN_RETRY_H

#include "db/db.h"
#include "guarded.h"
#include "txn/commit.h"
#include "txn/writer.h"

/* Is there a transaction whose last commit has failed, and that keeps its writes? */
bool wrep_retry_is_stalled(const struct wrep_db *db) REQUIRES(db->lock);

/* Stalls the transaction of `c`, which has failed with -errno `error`, if the writes can be kept.
 * Otherwise it changes nothing, and wrep_commit_detach() then aborts the transaction. */
void wrep_retry_after_failure(struct wrep_commit *c, int error) REQUIRES(c->db->lock);
/* Stalls the transaction after a commit could not be submitted. `op` (may be NULL) gets `error`. False: it cannot stall. */
bool wrep_retry_after_refusal(struct wrep_db *db, const struct wrep_op *op, int error)
	REQUIRES(db->lock);

/* Decides on a write or truncation in a stalled transaction. 0: it may go ahead. 1: the caller must retry the commit, and
 * repeat the request after that. -errno: the retry has failed. */
int wrep_retry_admit(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);

/* Has a commit given the replicated state exactly the content of the stalled transaction? */
bool wrep_retry_is_committed(const struct wrep_db *db) REQUIRES(db->lock);

/* Must a stalled transaction wait with its next commit, because the node knows no leader or its writers pause? */
bool wrep_retry_must_wait(const struct wrep_db *db) REQUIRES(db->lock);

#endif
