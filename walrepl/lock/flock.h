/* What the files of this folder share about flocks and range leases. A handle has a `struct wrep_flock` while it holds, requests
 * or has lost a lock. A range lease is such a struct too. */
#ifndef WALREPL_LOCK_FLOCK_H
#define WALREPL_LOCK_FLOCK_H

#include <sys/file.h>
#include "lock/lock.h"
#include "lock/protocol.h"
#include "locks.h"
#include "scope.h"

/* Another file that the process of a lock has written. It is committed before the lock ends.
 * All processes that the daemon cannot see count as one, number 0. */
struct wrep_written {
	uint64_t id, since_ns;
	UT_hash_handle hh;
};

/* What has become of a lock that the application was told of. flock_steps.c has the changes. */
enum wrep_flock_loss {
	WREP_LOSS_NONE,
	WREP_LOSS_SUSPENDED, /* its lease has ended, and the node reclaims it */
	WREP_LOSS_AUDITED,   /* the node has it again, and looks for discarded writes */
	WREP_LOSS_FINAL,
};

/* One call of flock(2), or the end of the handle. */
struct wrep_flock_call {
	struct wrep_op *op; /* NULL: nobody waits for it */
	int operation;	    /* LOCK_SH, LOCK_EX or LOCK_UN */
	bool is_try;
	bool raises, tests; /* of a range lease */
	pid_t process;
	TAILQ_ENTRY(wrep_flock_call) link;
};

/* How far the first call of a lock has come. */
enum wrep_flock_step {
	WREP_STEP_IDLE,
	WREP_STEP_COMMITTING, /* what was written under the previous lock */
	WREP_STEP_ASKING,
	WREP_STEP_CATCHING_UP, /* with the previous holder's commits */
	WREP_STEP_FENCING,     /* against a commit of a holder that has lost the lock */
	WREP_STEP_RESTING, /* one of these two is not done: both are repeated at the next tick */
};

/* The lock of struct wrep_flocks guards these, and their calls. */
struct wrep_flock {
	struct wrep_flock_claim claim; /* first */
	struct wrep *w;
	const struct wrep_handle *handle; /* or the name of a range lease; NULL: it is gone */
	bool is_lease;
	const struct wrep_handle *via; /* of a range lease: its I/O fails after a loss; or NULL */
	uint64_t number;	       /* 0 for a range lease */
	struct wrep_file *file;	       /* a reference */
	uint64_t id; /* of the file, if its locks can hold across the cluster; else 0 */
	TAILQ_HEAD(, wrep_flock_call) calls;
	enum wrep_flock_step step;
	unsigned fence_rounds; /* of the first call */
	unsigned awaited;      /* actions that are under way, outside the lock */
	int result;	       /* of the last of them, or of the claim */
	bool is_reported;      /* the application was told that it holds the lock */
	bool is_behind; /* it gave a lock back for that reason, and has not caught up since */
	bool is_tainted; /* it is lost, and the writes that were made under it are not discarded yet */
	uint64_t late_version; /* if it is unfenced, the version that a late commit makes; else 0 */
	bool is_overtaken;     /* that commit has come, and a write was refused for it */
	enum wrep_flock_loss loss;
	bool is_undecided; /* an audit since the last tick has met a commit that may yet be refused */
	uint64_t suspended_ms, reported_ns;
	bool has_lost_writes;	      /* some that were made under it are discarded */
	struct wrep_written *written; /* by id */
	unsigned audited_count;	      /* of those, after the last audit */
	uint64_t written_ns;	      /* when its process first wrote any file under it, or 0 */
	struct rlog_sync sync;
	bool is_due;
	TAILQ_ENTRY(wrep_flock) due, link;
	UT_hash_handle hh; /* by handle */
};

struct wrep_flocks {
	pthread_mutex_t *lock; /* that of the delegations, whose sessions carry the messages */
	unsigned lease_ms;     /* constant */
	struct wrep_flock_claims claims GUARDED_BY(lock);
	struct wrep_flock_leader leader GUARDED_BY(lock); /* empty unless this node leads */
	struct wrep_history history GUARDED_BY(lock);
	struct wrep_flock *by_handle GUARDED_BY(lock);
	TAILQ_HEAD(, wrep_flock) all GUARDED_BY(lock), due GUARDED_BY(lock);
	/* A file that has a commit behind entry `doubt_index` is fenced against the leader's `doubt`, and all lower ones. */
	uint64_t doubt GUARDED_BY(lock), doubt_index GUARDED_BY(lock);
	unsigned lease_count GUARDED_BY(lock); /* of `count` */
	bool is_stopped GUARDED_BY(lock);
	/* These are read without the lock, too. */
	_Atomic unsigned count;
	_Atomic bool has_due;
	_Atomic uint64_t
		watched_until_ms; /* until then the disk is watched as if there were a lock */
};

#define WREP_EACH_FLOCK(l, flocks) \
	for (struct wrep_flock *l = TAILQ_FIRST(&(flocks)->all); l; l = TAILQ_NEXT(l, link))

struct wrep_flock_action {
	enum {
		NOTHING,
		ANSWER,
		COMMIT,
		CATCH_UP,
		FENCE,
		DISCARD,
		AUDIT,
		LOG_LOSS,
		LOG_RETURN,
		FREE
	} kind;
	struct wrep_op *op; /* ANSWER; may be NULL */
	int result;
	/* COMMIT, AUDIT: the other files, which the action owns, and since when a discarded write to the locked file counts. */
	struct wrep_written *written;
	uint64_t written_ns;
	uint64_t
		index; /* FENCE: the file needs a commit behind this entry. CATCH_UP: the read index, or 0 */
};

/* ---- scope.c ------------------------------------------------------------------------------------- */

/* Is it one of SQLite's side files? Locks on those need no lease, and a lost lock does not forbid changes to their names. */
bool wrep_kind_is_side_file(enum wrep_kind kind);
/* Makes sure that a lock on the file can hold across the cluster, if its name says so. 0, or as wrep_flock(); never
 * WREP_PENDING. */
int wrep_flock_share_file(struct wrep_file *file, struct wrep_op *op);
/* The id of a replicated regular file, or of an empty one that may become one under any name; with `cluster_locks` also that
 * of a database. Else 0. */
uint64_t wrep_flock_shared_id(struct wrep_file *file);
/* Does an application's fcntl lock on these bytes hold across the cluster with `cluster_locks`, by a lease? SQLite's locks
 * need none, on a database or an empty file. */
bool wrep_lease_is_needed(struct wrep_file *file, const struct wrep_bytes *bytes);
/* Makes `l` local or cluster-wide, like all other locks on its file, also while that turns into a database or out of one. */
void wrep_flock_choose_scope(struct wrep_flocks *all, struct wrep_flock *l) REQUIRES(*all->lock);
/* Makes a local lock hold across the cluster, if its file allows that by now. */
void wrep_flock_review_scope(struct wrep_flocks *all, struct wrep_flock *l) REQUIRES(*all->lock);

/* ---- flock_steps.c, flock_actions.c -------------------------------------------------------------- */

/* Queues a lock whose state has changed. The caller then calls wrep_locks_advance(). */
void wrep_flock_mark_due(struct wrep_flocks *all, struct wrep_flock *l) REQUIRES(*all->lock);
/* Takes the next step of a lock that was due, and names its action in `a`, which is zeroed. */
void wrep_flock_decide(struct wrep_flocks *all, struct wrep_flock *l, struct wrep_flock_action *a)
	REQUIRES(*all->lock);
/* Frees a lock that is in no list any more. No lock held. */
void wrep_flock_free(struct wrep_flock *l);

/* ---- flock_holders.c ----------------------------------------------------------------------------- */

/* Is the lock lost, but may be regained soon? */
bool wrep_flock_is_awaited(const struct wrep_flocks *all, const struct wrep_flock *l)
	REQUIRES(*all->lock);
/* Delays an attempt that awaits such a lock. WREP_AGAIN, or 0 if the request has waited long enough. */
int wrep_flock_look_again(struct wrep *w, struct wrep_op *op);

/* ---- flock_written.c ----------------------------------------------------------------------------- */

/* Adds the file to l->written, which keeps the earliest time. The lock of struct wrep_flocks is held. */
void wrep_flock_note_written(struct wrep_flock *l, uint64_t id, uint64_t since_ns);
/* Frees the set, and leaves it empty. */
void wrep_written_clear(struct wrep_written **set);
/* Has the set of files that were written under the lock grown so far that the committed ones should be removed from it? */
bool wrep_flock_needs_audit(const struct wrep_flock *l);

/* ---- flock_calls.c ------------------------------------------------------------------------------- */

/* The handle's lock, or NULL if it has no lock and no call. */
struct wrep_flock *wrep_flock_find(const struct wrep *w, const struct wrep_handle *handle)
	REQUIRES(*w->flocks->lock);
pid_t wrep_flock_process_of(struct wrep *w, pid_t tid); /* 0: not known */
/* Ends the call of `op` with -EINTR, if it still waits for a lock. */
void wrep_flock_withdraw(struct wrep *w, struct wrep_op *op);

#define WREP_LEASE_RAISES \
	0x100 /* the owner keeps a shared lease meanwhile; -EAGAIN then means a deadlock */
#define WREP_LEASE_TESTS 0x200 /* with LOCK_NB: only finds out whether it would be granted */

/* As wrep_flock(), for the range lease (lock/protocol.h) that has the name `name`. LOCK_SH lowers an exclusive lease, which
 * then stays whatever the result. A shared one cannot become exclusive. If the lease is lost, I/O through the op->handle of its
 * first call fails. */
int wrep_range_lease(struct wrep *w, const struct wrep_handle *name, struct wrep_file *file,
		     int operation, struct wrep_op *op);

/* Makes the end of the lock or lease `name` report a loss of what `handle` wrote before it, which an unlock commits too. */
void wrep_flock_cover_writes(const struct wrep_handle *name, struct wrep_file *file,
			     struct wrep_handle *handle);

#endif
