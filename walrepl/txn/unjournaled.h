/* The end of a transaction without a journal. Callers that hold db->lock unlock by wrep_txn_unlock(). */
#ifndef WALREPL_TXN_UNJOURNALED_H
#define WALREPL_TXN_UNJOURNALED_H

#include "db/db.h"
#include "guarded.h"
#include "txn/commit.h"

/* Commits the transaction, or lets `op` wait for its undecided commit. `op` may be NULL. Returns as wrep_file_sync(). */
int wrep_unjournaled_commit(struct wrep_db *db, enum wrep_trigger trigger, struct wrep_op *op)
	REQUIRES(db->lock);
/* The same for a WRITING transaction that keeps its kind, whatever its content. */
int wrep_unjournaled_submit(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* wrep_file_flush() of a handle of the database file. */
int wrep_unjournaled_flush(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* Ends SQLite's transaction, on which the write `op` would build. `released`: the owner has released its lock.
 * WREP_AGAIN or -EIO. */
int wrep_unjournaled_yield(struct wrep_db *db, bool released, struct wrep_op *op)
	REQUIRES(db->lock);
/* As exclusive.h wants it. No lock held. */
bool wrep_unjournaled_tick(struct wrep_db *db);
/* The same with the lock. */
bool wrep_unjournaled_look(struct wrep_db *db) REQUIRES(db->lock);
/* The owner's handle is gone without a FLUSH, and the transaction is WRITING. Commits or aborts it. */
void wrep_unjournaled_abandoned(struct wrep_db *db) REQUIRES(db->lock);
/* Is the overlay a complete database by its own header, with no failed write? db->lock held. */
bool wrep_unjournaled_is_whole(struct wrep_db *db) REQUIRES(db->lock);
/* Is the undecided commit one that its writer does not wait for? db->lock held. */
bool wrep_unjournaled_is_ending(const struct wrep_db *db) REQUIRES(db->lock);
/* `cp -p` and others set the times before they close the file, so the commit sets them again. db->lock held. */
void wrep_unjournaled_set_times(struct wrep_db *db, const struct wrep_attr *attr)
	REQUIRES(db->lock);

/* ---- copies ---- */

/* Begins a copy over the database, which nobody else has open. 0; -EBUSY, with a log line; -errno. */
int wrep_copy_begin(struct wrep_db *db) REQUIRES(db->lock);
/* Logs the reason, and returns -EBUSY. */
int wrep_copy_refuse(struct wrep_db *db, const char *reason);
/* Is a database being copied, of which more must follow a write that ended at byte `end`? */
bool wrep_copy_is_unfinished(struct wrep_db *db, uint64_t end) REQUIRES(db->lock);

#endif
