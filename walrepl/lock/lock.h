/* Locks, as the replica sees them. include/locks.h has the host's functions.
 *
 *	fcntl_*.c    byte ranges within this node; fcntl_lease.c covers those of a regular file with a *range lease*
 *	bars*.c      SQLite's SHARED and EXCLUSIVE locks between nodes
 *	flock_*.c    an flock or a range lease, from the call to the answer
 *	scope.c      which of them hold across the cluster
 *	protocol.h   who gets those: the leader's table, and each node's lease
 *	history.h    what this node has granted as the leader
 *
 * After a failover, a holder keeps its lock if it reaches the new leader within its lease. The table is not in the Raft log, so
 * each node reports what it holds and what it waits for. The leader grants nothing that could conflict until all members have
 * reported, or a lease has passed. Where only the leader writes, it does not wait for a lost predecessor.
 * The waiters then get the free locks, in the order in which this leader has heard of them. The new holder first
 * catches up (flock_steps.c). A holder whose lease has ended gets EIO (flock_holders.c), unless it
 * regains the lock (flock_steps.c).
 *
 * SQLite's locks on a database have no lease. A writer waits for the delegation, and then bars the other nodes (bars.h).
 */
#ifndef WALREPL_LOCK_LOCK_H
#define WALREPL_LOCK_LOCK_H

#include "db/db.h"

/* Allocates the state of all locks. Call it after wrep_delegations_new(). 0 or -ENOMEM. */
int wrep_locks_new(struct wrep *w);
/* Claims the flocks and range leases of a predecessor. Call it before the Raft log opens. 0 or -ENOMEM. */
int wrep_locks_claim_carried(struct wrep *w);
/* Ends every call for an flock or a range lease with -EIO. No lock held. */
void wrep_locks_stop(struct wrep *w);
/* Frees all flocks and range leases, and their references to files. Call it when the log and the applier have stopped. */
void wrep_locks_clear(struct wrep *w);
void wrep_locks_free(struct wrep *w);

/* Runs the timers of bars, flocks and range leases. Call it several times a second. [raftlog's thread, with no lock held] */
void wrep_locks_tick(struct wrep *w);
/* Handles another node's note about fcntl locks. False: it is about something else. [raftlog's thread, with no lock held] */
bool wrep_locks_told(struct wrep *w, uint64_t from, const struct rlog_note *note);
/* Takes every lock that is due as far as it gets without waiting. Call it after each note. No lock held. */
void wrep_locks_advance(struct wrep *w);
/* Has an application a read mark in the -shm with that number? With 0: may one be reading any database? [any thread, no lock held] */
bool wrep_locks_have_readers(struct wrep *w, uint64_t shm);

/* Expects adopted locks on the file `id`, which may just have replaced a locked local file on some node. No db->lock held. */
void wrep_flocks_expect_adoption(struct wrep *w, uint64_t id);
/* Breaks a deadlock in which the applier cannot write `db`, because process `holder` has it locked. Ends with -EDEADLK a
 * blocking call that waits for the applier, if its process or an ancestor has such a lock. All processes that the daemon
 * cannot see count as one, number 0. [applier, no lock held] */
void wrep_flocks_break_deadlock(struct wrep_db *db, pid_t holder);
/* May `op` write the regular file `db`? Not if its handle has lost its lock, or, with `cluster_locks`, its
 * process has lost an exclusive one; nor if the file has changed under an unfenced lock. */
bool wrep_flocks_admit_write(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock);
/* May the gathered writes of `db` be committed? Not if they were made under a lock that is lost. */
bool wrep_flocks_admit_commit(struct wrep_db *db) REQUIRES(db->lock);

#endif
