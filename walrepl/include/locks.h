/* fcntl(2) locks for the files of a mount with wrep_config.cluster_locks.
 *
 * One table holds the locks of applications and those of the daemon, which takes its own through the mount. Between
 * applications the rules are the kernel's. A call that meets only the daemon's locks waits, and a writer asks for the
 * delegation meanwhile: walrepl/lock/fcntl_calls.c has these rules.
 *
 * A file is known by its `number`, as wrep_host's number_of returns it. Any thread may call these functions. Those that only
 * ask may be called under any lock.
 */
#ifndef WALREPL_LOCKS_H
#define WALREPL_LOCKS_H

#include "walrepl.h"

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

/* Private to walrepl/lock/fcntl_calls.c. */
struct wrep_lock_wait {
	/* The table's mutex guards these. */
	LIST_ENTRY(wrep_lock_request) link;
	bool is_listed, is_blocked; /* the second: by another application */
	uint32_t ticket;	    /* in its questions to other nodes */
	/* Other threads change these while it is listed. */
	_Atomic uint64_t changes;
	_Atomic bool is_refused; /* by an answer */
	_Atomic unsigned noes;	 /* the other answers */
	/* The rest belongs to the attempts. */
	bool was_parked, has_asked, has_wished;
	unsigned asked;	     /* nodes */
	uint64_t version;    /* of the database, at the first wish for the delegation */
	uint64_t signals_ms; /* the last look for signals, from the arrival on */
};

/* One call. The host provides the memory, zeroed but for the fields above `found`, until wrep_lock_end(). */
struct wrep_lock_request {
	enum wrep_lock_command command;
	uint64_t number;
	struct wrep_file *file;
	struct wrep_lock_owner owner;
	struct wrep_lock lock;
	struct wrep_lock found; /* out, of a test that ends with -EAGAIN */
	bool is_dry; /* private, like the next: the attempt sets no lock, and returns 0 where it would */
	struct wrep_lock_wait wait;
	struct wrep_lease *lease; /* these two are private to walrepl/lock/fcntl_lease.c */
	unsigned lease_step;
};

/* Makes one attempt (requests.h). Returns 0, WREP_AGAIN or -errno, and never WREP_PENDING. No lock held.
 *   -EAGAIN   another lock is in the way
 *   -EBUSY    the same for the daemon's own F_OFD_SETLKW, which waits only for a moment
 *   -EDEADLK  the owner of that lock waits for the caller
 *   -EINTR    the caller has got a signal, as the request's `has_signal` says
 *   -ENOLCK   out of memory, or the replica stops during F_SETLKW
 *   -EINVAL   the bytes are no range */
int wrep_lock(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op);
/* The request is about to be answered, with whatever result. No lock held. */
void wrep_lock_end(struct wrep *w, struct wrep_lock_request *r);

/* A process closes a descriptor; `owner` is the process. The first function comes before wrep_file_flush(), with the
 * thread that closes. The second comes after its outcome, and ends the process's POSIX locks on the file, except those
 * of another SQLite connection (closes.h). No lock held. */
void wrep_locks_closing(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner,
			pid_t tid);
void wrep_locks_close(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner);
/* The handle is gone, and its OFD locks end. No lock held. */
void wrep_locks_release(struct wrep *w, uint64_t number, const struct wrep_handle *handle);

/* ---- questions ----------------------------------------------------------------------------------- */

/* The answers of wrep_host's lock_holder and blocker. */
pid_t wrep_locks_holder(struct wrep *w, uint64_t number, uint64_t byte);
pid_t wrep_locks_blocker(struct wrep *w, uint64_t number, const struct wrep_bytes *bytes,
			 pid_t known);
/* That of hold_of, for a process that has the file open: WREP_HOLD_OPEN or more. */
enum wrep_hold wrep_locks_hold(struct wrep *w, uint64_t number, pid_t process);
/* That of has_lock. The processes that the daemon cannot see count as one, which is 0. */
bool wrep_locks_has_lock(struct wrep *w, uint64_t number, pid_t process,
			 const struct wrep_bytes *bytes, bool or_read);
/* The strongest type among the owner's locks on the file, or with NULL among all applications'; F_UNLCK: there are none. */
int wrep_locks_strongest(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner);
/* Stores the numbers of the files on which the process has a lock, as far as there is room, and returns how many. */
size_t wrep_locks_of(struct wrep *w, pid_t process, uint64_t *numbers, size_t room);

#endif
