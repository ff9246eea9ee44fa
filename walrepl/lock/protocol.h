/* flock(2) across the cluster: the table of who holds and waits, the leader's side with its leases, and a node's claims.
 *
 * Pure: no thread, no lock, no clock. Aborts when memory is missing.
 */
#ifndef WALREPL_LOCK_PROTOCOL_H
#define WALREPL_LOCK_PROTOCOL_H

#include <stdint.h>
#include <sys/queue.h>
#include "delegation/session.h"
#include "hash.h"
#include "lock/history.h"

/* ---- the table ---------------------------------------------------------------------------------- */

/* The rules of flock(2): who holds a file, who waits, and who is next. The leader has a table for the cluster, and each
 * node has one for the locks that hold within that node.
 *
 * As in Linux, only holders stand in the way of a request. A shared request therefore passes an exclusive one that waits.
 *
 * A request with LOCK_NB that meets a holder is not denied at once, because the holder's unlock or close may have
 * returned while its release is still on the way. The table probes the holder, and denies when that has kept its lock.
 *
 * A *range lease* stands for the fcntl locks of one owner. It conflicts only with range leases of other nodes, because each
 * node decides the ranges among its own programs. If two nodes both wait to raise a shared one, the second is denied.
 */

/* The `file` of a range lease is the file's id with this bit. */
#define WREP_FLOCK_RANGES (UINT64_C(1) << 63)
#define WREP_FLOCK_ID(file) ((file) & ~WREP_FLOCK_RANGES)

#define WREP_FLOCK_PROBE_MS 1000 /* a holder that does not answer for this long has kept its lock */

/* A set of files is a mask of buckets. With a prime, the flocks and range leases of a file are apart. */
#define WREP_FLOCK_BUCKETS 61

/* One lock or request. A node gives each of its requests a new ticket. */
struct wrep_flock_key {
	uint64_t file, node, ticket;
};

enum wrep_flock_standing {
	WREP_FLOCK_HOLDS,
	WREP_FLOCK_WAITS,
	WREP_FLOCK_TRIES,
	WREP_FLOCK_RECLAIMS
};

struct wrep_flock_row {
	struct wrep_flock_key key;
	enum wrep_flock_standing standing;
	bool is_exclusive;
	bool is_raise;	   /* of a request, as in the claim */
	uint32_t process;  /* for status */
	uint64_t since_ms; /* of the request */
	/* Of a reclaim: when the lock was last known to be held, and the latest term whose leader has yet to vouch for it. */
	struct wrep_history_point held;
	uint64_t unproven_term;
	/* The table's own. */
	bool is_untold;	 /* it HOLDS, but the grant waits until its bucket is announced */
	bool is_stale;	 /* its node reports again, and has not named it yet */
	uint64_t serial; /* of a try; of a holder, that of the last try for which it was probed */
	TAILQ_ENTRY(wrep_flock_row) link;
};

enum wrep_flock_verdict {
	WREP_FLOCK_GRANTED,
	WREP_FLOCK_DENIED,
	WREP_FLOCK_DROPPED, /* the table does not have this lock or request */
	WREP_FLOCK_PROBED,  /* answer with a release, or with KEPT and `serial` */
};

struct wrep_flock_file;

/* Begins zeroed, but for `tell`, `ctx`, `history` and `is_frozen`. */
struct wrep_flock_table {
	/* Must not call the table. */
	void (*tell)(void *ctx, const struct wrep_flock_row *row, enum wrep_flock_verdict verdict);
	void *ctx;
	struct wrep_history *history; /* gets each new holder; may be NULL */
	bool is_frozen;		      /* holders may be missing from it, so it grants nothing ... */
	uint64_t shareable;	      /* ... but shared locks in these buckets */
	uint64_t unannounced;	      /* the buckets in which an exclusive grant is not told yet */
	struct wrep_flock_file *files;
	uint64_t serial;
};

/* Forgets everything, and tells nobody. */
void wrep_flock_table_clear(struct wrep_flock_table *t);

void wrep_flock_table_each(const struct wrep_flock_table *t,
			   void (*each)(void *arg, const struct wrep_flock_row *row), void *arg);

/* ---- the leader's side -------------------------------------------------------------------------- */

/* The leader's side of flock: its table, and the lease under which each node holds its locks.
 *
 * Why no two nodes believe in conflicting locks. Let T be `lease_ms`. A node's lease ends, by its own clock, less than T
 * after it sent the last message that the leader has received. It also ends less than T after the last CALL that a
 * majority of the voters has answered, which was before any later leader was elected. Therefore:
 *
 *  - The leader may drop the locks of a node from which it has heard nothing for T.
 *  - A new leader may grant once every member has reported its locks, or else after T.
 *
 * There is one exception. Where only the leader writes, a new leader does not wait for the `deposed_writer`
 * if its session is lost. That node may still believe in its locks, but cannot commit. When it returns, the leader
 * drops its locks. If it has missed a term, it gives them up itself. It may reclaim them in both cases.
 *
 * Both sides leave out the messages that a node with a stalled disk marks as no sign of life.
 *
 * The clocks need not agree, but their rates must within a tenth. While T differs between the nodes, leases have the shortest,
 * and a new leader neither drops a lock nor stops waiting before the longest has passed (struct rlog_timeouts). While the table is
 * empty, only changes are sent.
 *
 * A shared lock need not wait for a missing member. Each CALL names the *shared-only* buckets, which have no
 * exclusive lock; a frozen table has none. An exclusive grant is told only when its bucket is *announced*: a majority of the voters
 * has answered a CALL without it. Each node reports the shared-only buckets of its last CALL, and none after a restart. A bucket
 * that a majority of the same voters reports to a new leader has no exclusive holder, and no earlier leader can announce it any
 * more.
 * The exception is an *adopted* lock, which was local and holds before it is announced. Every node learns from the Raft log which
 * files may have one, and as a new leader grants nothing early in their buckets.
 *
 * A node keeps no shared lock that its programs have released. If it fell silent, the leader could not tell that lock from one in
 * use, and would have to refuse exclusive locks for T.
 *
 * A node may *reclaim* a lost lock. It names the last point at which a leader's table had the lock. A leader grants only after
 * it has committed an entry, so the terms of the Raft log name all leaders that can have granted since. From the latest one back,
 * each of them vouches that it has granted no conflicting lock (history.h), and names the term before its own. A leader that
 * is down or was restarted does not answer, and the lock stays lost.
 */

/* The length T of a lease, which is long enough for an election. */
static inline unsigned wrep_flock_lease_ms(unsigned election_timeout_ms)
{
	return election_timeout_ms > 1250 ? RLOG_LEASE_TIMEOUTS * election_timeout_ms : 5000;
}

struct wrep_flock_shared_only {
	uint64_t buckets;
	uint64_t members_index; /* they count only among these members */
};

/* By the slots of struct wrep_sessions. */
struct wrep_flock_peer {
	uint64_t node;				   /* 0: it has sent nothing */
	bool is_reporting;			   /* between BEGIN and END */
	bool has_reported;			   /* to this leader */
	bool may_have_rows;			   /* in the table */
	uint64_t heard_ms;			   /* when its last sign of life came ... */
	uint64_t sent_ms;			   /* ... and when that was sent, by its clock */
	uint64_t echoed_ms;			   /* the last CALL that it has answered */
	uint64_t until_ms;			   /* its last LEASE, by its clock */
	uint64_t edition;			   /* of the last CALL that it has answered */
	struct wrep_flock_shared_only shared_only; /* in its first report */
};

/* What the leader's Raft log says now. */
struct wrep_flock_log {
	uint64_t read_index;	/* no member has delivered a later entry; 0: not known */
	uint64_t members_index; /* of the last change of members */
};

/* Begins zeroed, but for the first five fields. */
struct wrep_flock_leader {
	struct wrep_sessions *sessions;
	unsigned lease_ms;
	struct wrep_history *history;
	struct wrep_flock_log (*log)(void *ctx);
	void *ctx;
	struct wrep_flock_table table;
	struct wrep_flock_shared_only shared_only;
	uint64_t edition; /* grows whenever a bucket stops being shared-only */
	struct {
		uint64_t shared_only_edition; /* the last one in which it was shared-only */
		uint64_t busy_until_ms;
	} buckets[WREP_FLOCK_BUCKETS];
	uint64_t adopting_until_ms[WREP_FLOCK_BUCKETS]; /* an adopted lock may be unannounced */
	struct wrep_flock_peer peers[RLOG_MEMBERS_MAX];
	struct rlog_contact members[RLOG_MEMBERS_MAX];
	unsigned member_count; /* 0 until the first tick */
	uint64_t since_ms;
	uint64_t called_ms; /* 0: there is news for the next CALL */
	/* Grows whenever a lock may have ended with a commit that could still take effect. It counts only in the term in which it
	 * last grew. A leader may step down, and resume that term. */
	uint64_t doubt;
};

/* Forgets everything but the history, the doubt and the expected adoptions. Call it before `sessions` begins again or ends, and
 * before the struct is freed. */
void wrep_flock_leader_reset(struct wrep_flock_leader *l, uint64_t now_ms);
/* Notes that some node may be about to adopt locks on the file `id`. Call it also while this node does not lead. */
void wrep_flock_leader_expect_adoption(struct wrep_flock_leader *l, uint64_t id, uint64_t now_ms);
/* Handles a message of the session in `slot`. Ignores those that are not about flock. */
void wrep_flock_leader_receive(struct wrep_flock_leader *l, unsigned slot,
			       const struct wrep_message *message, uint64_t now_ms);
/* Runs the leader's timers: leases, probes and reclaims. Call it several times a second, while this node leads. */
void wrep_flock_leader_tick(struct wrep_flock_leader *l, const struct rlog_contact *members,
			    unsigned count, uint64_t now_ms);

/* ---- a node's side ------------------------------------------------------------------------------ */

/* A node's side of flock: the locks that its applications hold or wait for.
 *
 *	NONE --> ASKING --> UNLEASED --> HELD --> LOST
 *
 * A release leads from any state to NONE, and a conversion from HELD to ASKING. UNLEASED is granted but waits for a lease. It
 * goes back to ASKING with a new session. A HELD lock is LOST when the lease ends, or when the leader drops it.
 * A reclaim leads from LOST to ASKING. The lock counts as lost until it is HELD, and a failure leads back to LOST.
 *
 * Progress keeps a lock, and the lease alone does not. After three quarters of a lease the node gives up:
 *
 *  - a lock that it has not caught up with, and that no application knows of yet (NONE, with -ENOLCK);
 *  - a lock that waits for its last commit, if the node lags (LOST);
 *  - all locks, if its disk does not answer or does not store the Raft log, or if it lags too far to write (LOST).
 *
 * Its other requests for that file end at the same time (NONE, with -ENOLCK).
 *
 * A *local* claim holds within this node. The node's own table decides it, at once and without a lease.
 */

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
	bool is_raise; /* of a range lease: its owner keeps a shared one while this one waits */
	uint32_t process;
	/* The owner sets this when a release may be imminent. Until then, no LOCK_NB is denied because of this lock. */
	uint64_t leaving_until_ms;
	/* The owner sets these while the lock is HELD but waits for the node: since when it catches up before the application
	 * gets it, and since when it commits after the application has let go. A change of state resets them to 0. */
	uint64_t catching_up_ms, committing_ms;
	/* The owner sets this when a commit under the lock has failed, and may still take effect. The release clears it. */
	bool has_failed_commit;

	enum wrep_flock_state state;
	bool is_reclaim;
	struct wrep_history_point
		held; /* the leader's table had it then; serial 0: it cannot be reclaimed */
	uint64_t ticket, asked_ms;
	uint64_t doubt;		   /* the leader's, at the grant */
	uint64_t read_index;	   /* likewise, as in struct wrep_flock_log */
	uint64_t probe;		   /* the serial number that is not answered yet, or 0 */
	uint64_t probed_ms;	   /* when the first of those came */
	uint64_t adopted_until_ms; /* it was local, and needs no lease until then */
	UT_hash_handle hh;	   /* by ticket, unless it is NONE or LOST */
};

/* A probe of a lock that may be leaving is answered after this time. */
#define WREP_FLOCK_LEAVING_MS 200

/* Begins zeroed, but for the first seven fields. */
struct wrep_flock_claims {
	struct wrep_session *session;
	const struct wrep_history *history; /* of this node's terms as the leader */
	unsigned lease_ms;
	bool is_sole_writer; /* while this node leads, no other may write */
	uint64_t ticket;     /* the last one; start it at a random number below 2^63 */
	/* The claim has become HELD (`result` 0) or LOST (-EIO). Or it has become NONE, because another lock is in the way
	 * (-EAGAIN) or no leader has answered a try, or the node has not caught up (-ENOLCK). Must not call these functions. */
	void (*changed)(void *ctx, struct wrep_flock_claim *claim, int result);
	void *ctx;

	struct wrep_flock_claim *by_ticket;
	struct wrep_flock_table local;
	uint64_t until_ms, length_ms;		   /* of the last lease */
	uint64_t now_ms;			   /* of the call that is under way */
	uint64_t lost_ms;			   /* when a lock or its commit last failed, or 0 */
	uint64_t reported_ms;			   /* when this session began */
	uint64_t claimed_seq;			   /* of the last CLAIM in this session */
	struct wrep_flock_shared_only shared_only; /* of the last CALL */
	bool has_probes;
};

/* Requests the lock `c`, which is NONE, or HELD and to be converted. `changed` may be called before this returns. */
void wrep_flock_claims_ask(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			   uint64_t now_ms);
/* Makes `c`, which is NONE, HELD under the ticket and the lease of this node's previous process. Call it before the first report. */
void wrep_flock_claims_inherit(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t until_ms);
/* Asks for a LOST lock again, which must have `held.serial`. Does nothing while the node's disk stalls. */
void wrep_flock_claims_reclaim(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t now_ms);
/* Makes a lock of the cluster LOST for good, from any state but NONE. `changed` is not called. */
void wrep_flock_claims_forfeit(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t now_ms);
/* Makes a HELD range lease shared. There is no moment without the lease, and no answer. */
void wrep_flock_claims_lower(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			     uint64_t now_ms);
/* Ends the lock or the request `c`, in any state. `changed` is not called for it. */
void wrep_flock_claims_release(struct wrep_flock_claims *all, struct wrep_flock_claim *c,
			       uint64_t now_ms);
/* Turns this node's local locks and requests on the file `number` into cluster-wide ones on the file `id`. */
void wrep_flock_claims_adopt(struct wrep_flock_claims *all, uint64_t number, uint64_t id,
			     uint64_t now_ms);
/* Is the lock LOST or being asked for again, or will it be LOST at the next call that names this time? */
bool wrep_flock_claim_is_lost(const struct wrep_flock_claims *all, const struct wrep_flock_claim *c,
			      uint64_t now_ms);

/* Reports all locks and requests to the leader. Call it between wrep_session_begin() and wrep_session_ready(). */
void wrep_flock_claims_report(struct wrep_flock_claims *all, uint64_t now_ms);
/* Handles a message from the leader. Ignores those that are not about flock. */
void wrep_flock_claims_receive(struct wrep_flock_claims *all, const struct wrep_message *message,
			       uint64_t now_ms);
/* Ends this node's locks and requests that have expired or are stuck, and answers probes. Call it several times a second. */
void wrep_flock_claims_tick(struct wrep_flock_claims *all, uint64_t now_ms);

#endif
