/* A node's side of flock: the locks that its applications hold or wait for.
 *
 *	NONE --> ASKING --> UNLEASED --> HELD --> LOST
 *
 * A release leads from any state to NONE, and a conversion from HELD to ASKING. UNLEASED is granted but waits for a lease. It
 * goes back to ASKING with a new session. A HELD lock is LOST when the lease ends (flock_leader.h), or when the leader drops it.
 *
 * Progress keeps a lock, and the lease alone does not. After three quarters of a lease the node gives up:
 *
 *  - a lock that it has not caught up with, and that no application knows of yet (NONE, with -ENOLCK);
 *  - a lock that waits for its last commit, if the node lags (LOST);
 *  - all locks, if its disk does not answer or does not store the Raft log, or if it lags too far to write (LOST).
 *
 * A *local* claim holds within this node. The node's own table decides it, at once and without a lease.
 *
 * Pure: no thread, no lock, no clock. Aborts when memory is missing.
 */
#ifndef WALREPL_DELEGATION_FLOCK_CLAIMS_H
#define WALREPL_DELEGATION_FLOCK_CLAIMS_H

#include "delegation/flock_table.h"
#include "delegation/session.h"
#include "hash.h"

enum wrep_flock_state {
	WREP_FLOCK_NONE,
	WREP_FLOCK_ASKING,
	WREP_FLOCK_UNLEASED,
	WREP_FLOCK_HELD,
	WREP_FLOCK_LOST,
};

/* The lock of one open file. Its owner provides the memory, zeroed, and frees it only in the state NONE. */
struct wrep_flock_claim {
	/* The owner sets these two in the state NONE ... */
	bool is_local;
	uint64_t file; /* its id; of a local claim any number that stands for the file */
	/* ... and these before each request. */
	bool is_exclusive, is_try;
	uint32_t process;
	/* The owner sets this when a release may be imminent. Until then, no LOCK_NB is denied because of this lock. */
	uint64_t leaving_until_ms;
	/* The owner sets these while the lock is HELD but waits for the node: since when it catches up before the application
	 * gets it, and since when it commits after the application has let go. A change of state resets them to 0. */
	uint64_t catching_up_ms, committing_ms;

	enum wrep_flock_state state;
	uint64_t ticket, asked_ms;
	uint64_t doubt;		   /* the leader's, at the grant */
	uint64_t probe;		   /* the serial number that is not answered yet, or 0 */
	uint64_t probed_ms;	   /* when the first of those came */
	uint64_t adopted_until_ms; /* it was local, and needs no lease until then */
	UT_hash_handle hh;	   /* by ticket, unless it is NONE or LOST */
};

/* A probe of a lock that may be leaving is answered after this time. */
#define WREP_FLOCK_LEAVING_MS 200

/* Begins zeroed, but for the first five fields. */
struct wrep_flock_claims {
	struct wrep_session *session;
	unsigned lease_ms;
	uint64_t ticket; /* the last one; start it at a random number below 2^63 */
	/* The claim has become HELD (`result` 0) or LOST (-EIO). Or it has become NONE, because another lock is in the way
	 * (-EAGAIN) or no leader has answered a try, or the node has not caught up (-ENOLCK). Must not call these functions. */
	void (*changed)(void *ctx, struct wrep_flock_claim *claim, int result);
	void *ctx;
	/* The owner keeps these current: for how long the node has lagged behind the leader, and its disk has stalled. */
	uint64_t lag_ms, stalled_ms;

	struct wrep_flock_claim *by_ticket;
	struct wrep_flock_table local;
	uint64_t until_ms, length_ms; /* of the last lease */
	uint64_t now_ms;	      /* of the call that is under way */
	uint64_t lost_ms;	      /* when a lock was last lost; 0: never */
	bool has_probes;
};

/* Requests the lock; the claim is NONE, or HELD and to be converted. `changed` may be called before this returns. */
void wrep_flock_claims_ask(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			   uint64_t now_ms);
/* Ends the lock or the request, in any state. `changed` is not called for this claim. */
void wrep_flock_claims_release(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t now_ms);
/* The local claims of `number` hold across the cluster from now on, as those of the file `id`. */
void wrep_flock_claims_adopt(struct wrep_flock_claims *all, uint64_t number, uint64_t id,
			     uint64_t now_ms);
/* Is it LOST, or will it be at the next call that names this time? */
bool wrep_flock_claim_is_lost(const struct wrep_flock_claims *all, const struct wrep_flock_claim *c,
			      uint64_t now_ms);

/* Between wrep_session_begin() and wrep_session_ready(). */
void wrep_flock_claims_report(struct wrep_flock_claims *all, uint64_t now_ms);
/* A message of the session. Ignores those that are not about flock. */
void wrep_flock_claims_receive(struct wrep_flock_claims *all, const struct wrep_message *message,
			       uint64_t now_ms);
/* Several times a second. */
void wrep_flock_claims_tick(struct wrep_flock_claims *all, uint64_t now_ms);

#endif
