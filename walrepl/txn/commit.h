/* An application's transaction on its way through Raft. */
#ifndef WALREPL_TXN_COMMIT_H
#define WALREPL_TXN_COMMIT_H

#include "db/db.h"
#include "txn/commit_state.h"
#include "txn/sender.h"

/* How long the file is that it leaves. */
static inline uint64_t wrep_commit_file_bytes(const struct wrep_commit *c)
{
	return (uint64_t)c->page_count * c->page_size - (c->tail ? c->page_size - c->tail : 0);
}

void wrep_commit_free(struct wrep_commit *c);
/* Tell all who wait for it; the caller frees it. No lock held. */
void wrep_commit_tell(struct wrep_commit *c, int result);
/* It is not decided any more (`db->pending` is cleared), and its application's files show the state
 * before, or, with `result` 0, what others made of it. Tells, and frees, at once or later. No lock held. */
void wrep_commit_end(struct wrep_commit *c, int result);

/* A write completed `txn`: WREP_PENDING, or -errno. db->lock held; wrep_txn_unlock() is to follow. */
int wrep_commit_wal(struct wrep_db *db, const struct wrep_wal_txn *txn, struct wrep_op *op)
	REQUIRES(db->lock);
/* The error of a transaction of the -wal that took no effect, if the write at `off` is the rest of it; else 0.
 *
 * Of a write that the kernel split its application was told that the first piece went well, and SQLite goes on
 * behind that. It would complete the transaction a second time, and wait for Raft as long again. So all is refused
 * up to the write that begins another one: with the frame behind the committed end, or a header. That is no other
 * place if Raft commits the former after all; then the end has moved, and the wal-index told the writer. The error
 * is that of the transaction: for SQLite a full disk is none of I/O. db->lock held. */
int wrep_commit_error_of_rest(struct wrep_db *db, uint64_t off) REQUIRES(db->lock);
/* A journal is being removed, truncated or zeroed by the application, or what stands for that without one: agree on
 * what the overlay holds. WREP_PENDING: it is the undecided transaction, submitted by wrep_txn_unlock(), which is to
 * follow. 0: nothing is to be agreed on, and the caller does what was asked; or -errno. Then `c` is freed. db->lock
 * held. */
int wrep_commit_overlay(struct wrep_db *db, struct wrep_commit *c) REQUIRES(db->lock);
/* The same with a new commit, which `op` waits for, of a transaction under a journal. */
int wrep_commit_journaled(struct wrep_db *db, const struct wrep_commit *like, struct wrep_op *op)
	REQUIRES(db->lock);
/* Its parts did not all reach the log in one term, so it has taken no effect and never will. Where this node delegates,
 * and the transaction can still take effect, this prepares to send all of it again and returns true; wrep_txn_unlock()
 * is to follow. */
bool wrep_commit_rewind(struct wrep_db *db, struct wrep_commit *c) REQUIRES(db->lock);
/* Its COMMIT was delivered and refused. True: that was for lost parts, and it is being sent again. No lock held. */
bool wrep_commit_send_again(struct wrep_commit *c);
/* It is undecided no more, and took no effect on the files here; `refused`: nor will it, so its parts need
 * not be kept. Frees it. No lock held. */
void wrep_commit_dismiss(struct wrep_commit *c, bool refused);

/* `db` has no undecided transaction any more. db->lock held. */
void wrep_commit_detach(struct wrep_db *db) REQUIRES(db->lock);

/* A commit was refused for certain: a line says why, now and then. */
enum wrep_commit_refusal {
	WREP_REFUSED_NO_LEADER, /* this node may not write, or no leader took the entry */
	WREP_REFUSED_TOO_LATE,	/* the database has changed since the transaction began */
};
void wrep_commit_log_refused(struct wrep_db *db, enum wrep_commit_refusal refusal)
	REQUIRES(db->lock);
/* The same, with no lock held. */
void wrep_commit_report_refused(struct wrep_db *db, enum wrep_commit_refusal refusal);

/* A transaction is larger than it may be: a line that says so. Returns -ENOSPC. */
int wrep_refuse_large(struct wrep_db *db);

#endif
