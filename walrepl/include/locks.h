/* flock(2) and fcntl(2) locks for the files of a mount. walrepl/lock/lock.h explains how they work.
 *
 * Before a lock of the cluster ends, this node commits what was written to its file, and what its process has written to
 * other regular files. Before one is reported, this node's files show everything that was committed.
 *
 * A file is known by its `number`, as wrep_host's number_of returns it. Any thread may call these functions, with no lock
 * held unless a comment allows one. They hold no lock when they call an op's `done`.
 */
#ifndef WALREPL_LOCKS_H
#define WALREPL_LOCKS_H

#include "walrepl.h"

/* ---- flock --------------------------------------------------------------------------------------- */

/* Flocks hold across the cluster on replicated regular files, and with `cluster_locks` on databases. Any other holds within
 * this node. */

/* flock(2) through op->handle, by the thread op->tid. The lock belongs to the handle, which only serves as a name.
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

/* Notes a close of a descriptor of the handle, so that requests with LOCK_NB wait a moment for its
 * lock. The kernel tells of the last close only after close(2) has returned. */
void wrep_flock_closing(struct wrep *w, const struct wrep_handle *handle);
/* Ends the flock of a handle that is gone. */
void wrep_flock_release(struct wrep *w, const struct wrep_handle *handle);

/* Has the handle lost its lock with the lease? Then its I/O must fail. [also under a database's lock] */
bool wrep_flock_is_lost(struct wrep *w, const struct wrep_handle *handle);
/* As wrep_flock_is_lost(), and a lost lock will then not be regained. For a caller that leaves writes uncommitted. */
bool wrep_flock_forfeit_if_lost(struct wrep *w, const struct wrep_handle *handle);
/* Delays an attempt (requests.h) that a lost lock would fail; call it first. WREP_AGAIN while the node tries to regain a lock
 * of op->handle, an exclusive flock on `file` (may be NULL) or, with `cluster_locks`, a lock of the caller's process, but for at most
 * a lease and two seconds. Otherwise 0. */
int wrep_flock_await(struct wrep *w, const struct wrep_file *file, struct wrep_op *op);
/* Calls `each` for the handles that fail until their lock ends. `process` has taken the lock; 0: not known. The handle lasts
 * during the call, which must not block or call walrepl. */
typedef void wrep_dead_lock_fn(void *arg, const struct wrep_handle *handle, pid_t process);
void wrep_flocks_each_dead(struct wrep *w, wrep_dead_lock_fn *each, void *arg);
/* With `cluster_locks`: has the process of thread `tid` lost an exclusive lock, so that it must not create, rename or remove
 * `path`? Another program may have taken over the files that the lock guards. SQLite's side files are exempt. */
bool wrep_flock_bars_name(struct wrep *w, pid_t tid, const char *path);
/* If the process of `op` or an ancestor holds an exclusive lock, pins the files that this attempt removes (`to` is NULL) or renames, so that a
 * late entry cannot undo the work of the lock's next holder. `flags`: of the rename. Call it after wrep_name_pin(). 0;
 * WREP_OUTDATED; WREP_AGAIN while the node tries to regain the lock; or -EIO if the lock is lost, and another node may have
 * changed such a file meanwhile. [no lock held] */
int wrep_flock_guard_names(struct wrep *w, const char *from, const char *to, unsigned flags,
			   struct wrep_op *op);
/* Notes the files with which wrep_flock_guard_names() compares, unless an attempt has. Call it before the request can wait. */
void wrep_flock_note_names(struct wrep *w, const char *from, const char *to, unsigned flags,
			   const struct wrep_op *op);
/* With `cluster_locks`: may `op`, which has committed the writes of its handle to `file`, report success? Not for a regular file if
 * its process has lost an exclusive lock on another file: the next holder may have missed that commit, and overwrite it.
 * The same holds for a committed removal or rename, whose `file` is NULL.
 * 0 or -EIO; with `may_wait` also WREP_AGAIN, while the node tries to regain the lock. [no lock held] */
int wrep_flock_confirm(struct wrep *w, struct wrep_file *file, struct wrep_op *op, bool may_wait);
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

/* ---- fcntl locks, with `cluster_locks` ----------------------------------------------------------- */

/* One table holds the locks of applications and those of the daemon, which takes its own through the mount. Between the
 * applications of a node the rules are the kernel's. A call that meets only the daemon's locks waits. Locks on a regular file
 * also hold across the cluster, by a lease: between nodes they conflict as if each covered the whole file. */
struct wrep_lock {
	int type; /* F_RDLCK, F_WRLCK or F_UNLCK */
	struct wrep_bytes bytes;
	pid_t process; /* that took it; 0: not known */
};

/* The kernel does not tell POSIX locks from OFD locks. It names an owner, which is a process or an open file. */
struct wrep_lock_owner {
	uint64_t id;
	const struct wrep_handle *handle; /* through which the call came */
	bool is_daemon;
};

enum wrep_lock_command {
	WREP_LOCK_TEST,
	WREP_LOCK_TRY,
	WREP_LOCK_WAIT
}; /* F_GETLK, F_SETLK, F_SETLKW */

/* Private to walrepl/lock/. */
struct wrep_lock_wait {
	/* The table's mutex guards these. */
	LIST_ENTRY(wrep_lock_request) link;
	bool is_listed, is_blocked; /* the second: by another application */
	uint32_t ticket;	    /* in its questions to other nodes */
	uint64_t bar;		    /* the serial of the bar that it has raised, or has first met */
	uint64_t first_query;	    /* the number of the first query about the latter */
	/* Other threads change these while it is listed. */
	_Atomic uint64_t changes;
	_Atomic bool is_refused; /* by an answer */
	_Atomic unsigned noes;	 /* the other answers */
	/* The rest belongs to the attempts. */
	bool was_parked, was_delayed, has_asked, has_wished;
	unsigned asked;	     /* nodes */
	uint64_t version;    /* of the database, at the first wish for the delegation */
	uint64_t signals_ms; /* the last look for signals, from the arrival on */
	uint64_t awaited;    /* the version for wrep_stale_delays() */
};

/* One call. The host provides the memory, zeroed but for the fields above `found`, until wrep_lease_end(). */
struct wrep_lock_request {
	enum wrep_lock_command command;
	uint64_t number;
	struct wrep_file *file;
	struct wrep_lock_owner owner;
	struct wrep_lock lock;
	struct wrep_lock found; /* out, of a test that ends with -EAGAIN */
	bool is_dry; /* private, like the next: the attempt sets no lock, and returns 0 where it would */
	struct wrep_lock_wait wait;
	struct wrep_lease *lease; /* the rest is private to walrepl/lock/fcntl_lease.c */
	unsigned lease_step;
	bool awaits_revoked;
	LIST_ENTRY(wrep_lock_request) revoked_link;
};

/* Makes one attempt (requests.h). Returns 0, WREP_AGAIN or -errno, and never WREP_PENDING.
 *   -EAGAIN   another lock is in the way
 *   -EBUSY    the same for the daemon's own F_OFD_SETLKW, which waits only for a moment
 *   -EDEADLK  the owner of that lock waits for the caller; or a program on another node also waits to raise its read lock
 *   -EINTR    the caller has got a signal, as the request's `has_signal` says
 *   -ENOLCK   out of memory, or the replica stops during F_SETLKW; or as of wrep_flock(), like -EROFS
 *   -EIO      the owner's lease is lost, or its writes could not be committed; an unlock has taken effect nevertheless
 *   -EINVAL   the bytes are no range
 * With strict reads, the first lock of a transaction can also fail as wrep_wait_fresh() does. */
int wrep_lease_lock(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op);
/* Ends a lock request. Call it before the request is answered, with whatever result. */
void wrep_lease_end(struct wrep *w, struct wrep_lock_request *r);

/* End the POSIX locks of the process `owner` on a file of which it closes a descriptor, except those of another SQLite
 * connection (closes.h). The first function prepares that before wrep_file_flush(), with the thread that closes. The second
 * does it, after the flush's outcome. */
void wrep_locks_closing(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner,
			pid_t tid);
void wrep_locks_close(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner);
/* Ends the OFD locks of a handle that is gone. */
void wrep_locks_release(struct wrep *w, uint64_t number, const struct wrep_handle *handle);
/* After wrep_locks_close() and wrep_locks_release(): gives back the file's leases that are no longer needed. Waits for nothing. */
void wrep_leases_trim(struct wrep *w, uint64_t number);
/* May the call end or lower a lease? The host then first commits what the caller has stored into shared mappings. */
bool wrep_lease_may_weaken(struct wrep *w, const struct wrep_lock_request *r);
/* May a close of file `number` by `owner` end or lower a lease? It may also end the OFD locks of its handle. */
bool wrep_lease_may_close(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner);

/* ---- questions about fcntl locks, under any lock ------------------------------------------------ */

/* The process that has a write lock on this byte of the file: -1 if it is unknown, and 0 if there is no such lock. This and
 * the next function serve wrep_host's lock_holder and blocker. */
pid_t wrep_locks_holder(struct wrep *w, uint64_t number, uint64_t byte);
pid_t wrep_locks_blocker(struct wrep *w, uint64_t number, const struct wrep_bytes *bytes,
			 pid_t known);
/* How a process that has the file open holds SQLite's EXCLUSIVE lock; WREP_HOLD_OPEN if it does not. Serves wrep_host's
 * hold_of. */
enum wrep_hold wrep_locks_hold(struct wrep *w, uint64_t number, pid_t process);
/* Has the process a write lock on any of these bytes of the file, or with `or_read` any lock? Serves wrep_host's has_lock.
 * The processes that the daemon cannot see count as one, which is 0. */
bool wrep_locks_has_lock(struct wrep *w, uint64_t number, pid_t process,
			 const struct wrep_bytes *bytes, bool or_read);
/* Stores the numbers of the files on which the process has a lock, as far as there is room, and returns how many. */
size_t wrep_locks_of(struct wrep *w, pid_t process, uint64_t *numbers, size_t room);

#endif
