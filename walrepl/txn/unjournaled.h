/* A database file written without a journal. Whoever calls a function with db->lock held unlocks by
 * wrep_txn_unlock(), which submits, and has the applier do, what has become due. */
#ifndef WALREPL_TXN_UNJOURNALED_H
#define WALREPL_TXN_UNJOURNALED_H

#include "db/db.h"
#include "guarded.h"
#include "txn/commit.h"

/* May the thread that asks write to the database file, and are the writes under a journal or do they begin a
 * session of their own? 0; -EBUSY: somebody else is at it; -EROFS and -EIO; WREP_PENDING: something comes first,
 * wrep_unjournaled_put_off(). -EAGAIN: others have it open, wrep_departure_...(). db->lock held. */
int wrep_unjournaled_admit(struct wrep_file *f, struct wrep_op *op);
/* The same, with O_TRUNC, for who is about to open the file. */
int wrep_unjournaled_admit_open(struct wrep_file *f, int flags, struct wrep_op *op);
/* `cp -p` and the like set the times of what they copy before they close it: they are set again behind the commit.
 * db->lock held. */
void wrep_unjournaled_set_times(struct wrep_db *db, const struct wrep_attr *attr);
/* The database file was written, or cut: commit it at once, whoever did it. As wrep_file_sync(). */
int wrep_unjournaled_commit(struct wrep_db *db, enum wrep_trigger trigger, struct wrep_op *op)
	REQUIRES(db->lock);
/* Commit the session that is there, on which `op` would build, or have watched for the end of the one that
 * `op` would begin; then `op` is to be tried again: -EINTR, or -EIO. */
int wrep_unjournaled_put_off(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* As exclusive.h wants it. No lock held. */
bool wrep_unjournaled_tick(struct wrep_db *db);
/* Is what waits for Raft a session that nobody's call waits for? db->lock held. */
bool wrep_unjournaled_is_ending(const struct wrep_db *db);
/* wrep_file_sync() of a database file or a replicated regular file. No lock held. */
int wrep_unjournaled_sync(struct wrep_file *f, struct wrep_op *op);
/* A process closes the database file, which it, or another that left it the descriptor, may have
 * written. As wrep_file_flush(). */
int wrep_unjournaled_flush(struct wrep_db *db, struct wrep_file *f, struct wrep_op *op)
	REQUIRES(db->lock);
/* A descriptor of the database file is gone. */
void wrep_unjournaled_released(struct wrep_db *db) REQUIRES(db->lock);
/* A file was copied beside the database, which is a copy as well, and which nobody has open: commit what it says.
 * As wrep_file_flush(). */
int wrep_unjournaled_take_strays(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* Is it what was copied here a short time ago, and nothing else since? Alone; or with what was played at
 * `played_index`, which has been appended to. db->lock held. */
bool wrep_unjournaled_is_copy(const struct wrep_db *db, uint64_t played_index);
/* A copy over the database is committed, `strays`: with what lay beside it. db->lock held. */
void wrep_unjournaled_copied(struct wrep_db *db, uint64_t index, bool strays);
/* The daemon ends: take back what is written without a journal, of which nothing else tells a reader that it is
 * not committed. */
void wrep_unjournaled_end_all(struct wrep *w);

#endif
