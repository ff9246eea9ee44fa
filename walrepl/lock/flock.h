/* The replica's side of locks.h. */
#ifndef WALREPL_LOCK_FLOCK_H
#define WALREPL_LOCK_FLOCK_H

#include "db/db.h"

/* After wrep_delegations_new(). 0 or -ENOMEM. */
int wrep_flocks_new(struct wrep *w);
/* Ends every call with -EIO. No lock held. */
void wrep_flocks_stop(struct wrep *w);
/* When the log and the applier have stopped: the locks let go of their files. */
void wrep_flocks_clear(struct wrep *w);
void wrep_flocks_free(struct wrep *w);

/* At each tick, and after each message about delegations. [raftlog's thread, no lock held] */
void wrep_flocks_tick(struct wrep *w);
void wrep_flocks_settle(struct wrep *w);

/* Makes sure that a lock on the file can hold across the cluster, if its name says so. 0, or as wrep_flock(); never
 * WREP_PENDING. */
int wrep_flock_share_file(struct wrep_file *file, struct wrep_op *op);
/* Ends the call of `op` with -EINTR, if it still waits for a lock. */
void wrep_flock_withdraw(struct wrep *w, struct wrep_op *op);
/* The applier cannot write `db` because process `holder` has it locked. Ends with -EDEADLK a blocking call that waits for
 * the applier, if its process or an ancestor has such a lock.
 * All processes that the daemon cannot see count as one, number 0. [applier, no lock held] */
void wrep_flocks_break_deadlock(struct wrep_db *db, pid_t holder);

#define WREP_LEASE_RAISES \
	0x100 /* the owner keeps a shared lease meanwhile; -EAGAIN then means a deadlock */
#define WREP_LEASE_TESTS 0x200 /* with LOCK_NB: only finds out whether it would be granted */

/* As wrep_flock(), for the range lease (delegation/flock.h) that has the name `name`. LOCK_SH lowers an exclusive lease, which
 * then stays whatever the result. A shared one cannot become exclusive. If the lease is lost, I/O through the op->handle of its
 * first call fails. */
int wrep_range_lease(struct wrep *w, const struct wrep_handle *name, struct wrep_file *file,
		     int operation, struct wrep_op *op);

/* `op` is about to write the regular file `db`. False: its handle has lost its lock, or, with `cluster_locks`, its
 * process has lost an exclusive one; or the file has changed under an unfenced lock. db->lock held. */
bool wrep_flocks_admit_write(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock);
/* May the gathered writes of `db` be committed? Not if they were made under a lock that is lost. db->lock held. */
bool wrep_flocks_admit_commit(struct wrep_db *db) REQUIRES(db->lock);

#endif
