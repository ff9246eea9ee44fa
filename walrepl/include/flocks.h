/* flock(2) for the files of a mount, and the leases behind fcntl locks on regular files.
 *
 * From format level 6 on, a lock on a replicated regular file holds across the cluster, as a lease. With
 * `cluster_locks`, so does one on a database. Any other lock holds within this node. A lock belongs to a `struct wrep_handle`, which is only used as a name.
 *
 * Before a lock of the cluster ends, this node commits what was written to its file, and what its process has written to
 * other regular files. Before one is reported, this node's files show everything that was committed.
 *
 * Any thread may call these functions. They hold no lock when they call an op's `done`.
 */
#ifndef WALREPL_FLOCKS_H
#define WALREPL_FLOCKS_H

#include "walrepl.h"

/* Has the cluster reached the format level from which locks hold across it? */
bool wrep_flocks_span_nodes(struct wrep *w);

/* flock(2) through op->handle, by the thread op->tid. `number` stands for the file on this node, like an inode number.
 * Returns 0, -errno, WREP_AGAIN or WREP_PENDING; `done` may be called before the return.
 *   -EAGAIN  LOCK_NB, and another lock is in the way
 *   -EINTR   the caller has got a signal (requests.h)
 *   -ENOLCK  LOCK_NB, and no leader has answered; or, with `cluster_locks`, the file is local and its name is not
 *   -EIO     the handle has lost its lock, which LOCK_UN acknowledges; or its writes could not be committed
 *   -ESTALE  the handle is revoked
 *   -EDEADLK the lock waits for the applier, and the applier for a transaction of the caller's process
 *   -EROFS   the file is new, and this node may not create it on the others */
int wrep_flock(struct wrep *w, uint64_t number, struct wrep_file *file, int operation,
	       struct wrep_op *op);

/* Is it a lock file that is local, and would not be with `cluster_locks`? */
bool wrep_file_is_local_lock(struct wrep_file *file);

/* Does an application's fcntl lock on these bytes hold across the cluster with `cluster_locks`, by a lease? SQLite's locks
 * need none, on a database or an empty file. */
bool wrep_lease_is_needed(struct wrep_file *file, const struct wrep_bytes *bytes);

/* A descriptor of the handle is being closed. The kernel tells of the last one only after close(2) has returned, so
 * requests with LOCK_NB wait a moment for this lock. */
void wrep_flock_closing(struct wrep *w, const struct wrep_handle *handle);
/* The handle is gone, and its lock ends. */
void wrep_flock_release(struct wrep *w, const struct wrep_handle *handle);

/* Has the handle lost its lock with the lease? Then its I/O must fail. [also under a database's lock] */
bool wrep_flock_is_lost(struct wrep *w, const struct wrep_handle *handle);
/* With `cluster_locks`: has the process of thread `tid` lost an exclusive lock, so that it must not create, rename or remove
 * `path`? Another program may have taken over the files that the lock guards. SQLite's side files are exempt. */
bool wrep_flock_bars_name(struct wrep *w, pid_t tid, const char *path);
/* Has the process of thread `tid` taken an exclusive lock on the file? [also under a database's lock] */
bool wrep_flock_is_exclusive(struct wrep *w, uint64_t number, pid_t tid);

struct wrep_flock_status {
	const char *name; /* of the file; NULL: not known */
	uint64_t node;
	pid_t process;	   /* on that node; 0: not known */
	const char *state; /* "held", "waiting", "lost" */
	bool is_exclusive;
	bool is_lease; /* for fcntl locks */
	bool is_local; /* it holds within its node only */
};
/* Calls `each` for the locks and requests of this node, and on the leader for those of the others too. 0 or -ENOMEM. */
int wrep_flocks_list(struct wrep *w, void (*each)(void *arg, const struct wrep_flock_status *lock),
		     void *arg);

#endif
