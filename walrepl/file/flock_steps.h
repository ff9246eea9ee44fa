/* The locks of this node's handles, as flock.c and flock_steps.c share them. The lock of the delegations guards
 * everything here (wrep_delegations_enter_flock()). */
#ifndef WALREPL_FILE_FLOCK_STEPS_H
#define WALREPL_FILE_FLOCK_STEPS_H

#include "db/db.h"
#include "delegation/flock.h"

/* So many other files are committed before a lock ends: those that its process began to write last. */
#define WREP_FLOCK_WRITTEN_MAX 16

/* One call of flock(2), or the end of the handle. */
struct wrep_flock_call {
	struct wrep_op *op; /* NULL: nobody waits for it */
	int operation;	    /* LOCK_SH, LOCK_EX or LOCK_UN */
	bool is_try;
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

struct wrep_flock {
	struct wrep_flock_claim claim; /* first */
	struct wrep *w;
	const struct wrep_handle *handle; /* NULL: it is gone */
	uint64_t number;
	struct wrep_file *file; /* a reference, or NULL */
	uint64_t id;		/* of the file, if that is a replicated regular one; else 0 */
	TAILQ_HEAD(, wrep_flock_call) calls;
	enum wrep_flock_step step;
	unsigned fence_rounds; /* of the first call */
	unsigned awaited;      /* actions that are under way, outside the lock */
	int result;	       /* of the last of them, or of the claim */
	bool is_reported;      /* the application was told that it holds the lock */
	bool is_behind; /* it gave a lock back for that reason, and has not caught up since */
	bool is_tainted; /* it is lost, and the writes that were made under it are not discarded yet */
	uint64_t written[WREP_FLOCK_WRITTEN_MAX]; /* a ring of ids */
	unsigned written_count;
	struct rlog_sync sync;
	bool is_due;
	TAILQ_ENTRY(wrep_flock) due, link;
	UT_hash_handle hh; /* by handle */
};

struct wrep_flocks {
	struct wrep_flock *by_handle;
	TAILQ_HEAD(, wrep_flock) all, due;
	/* A file that has a commit behind entry `doubt_index` is fenced against the leader's `doubt`. */
	uint64_t doubt, doubt_index;
	bool is_stopped;
	/* These are read without the lock, too. */
	_Atomic unsigned count;
	_Atomic bool has_due;
};

/* Something has happened to the lock. wrep_flock_advance() is to follow. */
void wrep_flock_mark_due(struct wrep_flock *l);
/* The `changed` of struct wrep_flock_claims. */
void wrep_flock_changed(void *ctx, struct wrep_flock_claim *claim, int result);
/* Takes every lock that is due as far as it gets without waiting. No lock held. */
void wrep_flock_advance(struct wrep *w);
/* Lets the local locks on the file of `l` hold across the cluster, if they can by now. */
void wrep_flock_widen(struct wrep_flock_claims *claims, const struct wrep_flock *l);
/* It is in no list any more. No lock held. */
void wrep_flock_free(struct wrep_flock *l);

#endif
