/* The rules by which a writer's node waits for the nodes that read what it has changed.
 *
 * For each subject, each reader owes a confirmation of the last committed version. A wait ends when every
 * reader has confirmed, or is late:
 *
 *	         no confirmation within the patience, or disconnected
 *	timely ───────────────────────────────────────────────────────→ late
 *	       ←───────────────────────────────────────────────────────
 *	         confirms the last version, or any version within the patience
 *
 * A reader is late for one subject at a time. Usually the cause is the node's: it is paused, or its disk is full. So
 * until it has made up for the subjects that it *missed*, it is late at once for every other one, and delays the writer
 * only once. A subject that is merely locked by an application there (WREP_FRESH_LOCKED) does not count as missed.
 *
 * Being late is not enough. The wait ends only while this node has a *waiver*: the leader's word that the reader has no read
 * lease (stale.h), and so knows that it is stale. If no leader answers, the wait is *abandoned* after a limit. A reader that
 * has lost its lease already is waived before it is late, so it does not cost every writer the patience.
 *
 * Pure: no thread, no lock and no clock. Times are in milliseconds of one clock. One caller at a time.
 */
#ifndef WALREPL_FRESH_CONFIRMATIONS_H
#define WALREPL_FRESH_CONFIRMATIONS_H

#include <stdint.h>
#include <sys/queue.h>
#include "raftlog.h"

/* ---- messages ----------------------------------------------------------------------------------- */

/* The messages about fresh reads. They travel as notes of raftlog.
 *
 *	0     1      2        10       18
 *	kind  flags  subject  version
 *
 * Numbers are little-endian. A subject is one of:
 *
 *	the ID of a database          its content; `version` is the database's version
 *	WREP_SUBJECT_NAMES            all names and directories; `version` is an index of the Raft log
 *	WREP_SUBJECT_NAMES | an ID    the same, and the attributes of that database
 *	WREP_SUBJECT_FIRST | an ID    all names, and that database's first commit where applications have it open
 *	WREP_SUBJECT_RECALL | ...     what the node watches (watches.h); `version` numbers the writer's changes
 *
 * The messages about read leases (stale.h) and watches use the two numbers otherwise:
 *
 *	                     subject               version
 *	RENEW                the lease's serial    the sender's clock, in milliseconds
 *	LEASE                the same              the end of the lease, on that clock
 *	SUSPEND, SUSPENDED   the ID of a node      the writer's clock, at its request
 *	WATCH                the round's serial    the last entry that the watcher had
 *	WATCHED              the same              0
 *	ASK_MOVE             a change's number     0
 *	MOVE_ENDED           the same, or less     the last entry that the writer has
 *	EXPIRED              the ID of a node      the term that the sender has led
 *
 * Pure.
 */

#define WREP_FRESH_NOTE_BYTES 18U

#define WREP_SUBJECT_RECALL (UINT64_C(1) << 62)
#define WREP_SUBJECT_NAMES (UINT64_C(1) << 63)
#define WREP_SUBJECT_FIRST (UINT64_C(3) << 62) /* includes WREP_SUBJECT_NAMES */

/* The ID of the file or directory that a subject of a confirmation names, or 0. */
static inline uint64_t wrep_subject_id(uint64_t subject)
{
	return subject & ~WREP_SUBJECT_FIRST;
}

static inline bool wrep_subject_is_first(uint64_t subject)
{
	return (subject & WREP_SUBJECT_FIRST) == WREP_SUBJECT_FIRST;
}

static inline bool wrep_subject_is_recall(uint64_t subject)
{
	return (subject & WREP_SUBJECT_FIRST) == WREP_SUBJECT_RECALL;
}

enum wrep_fresh_kind {
	/* From a writer's node. */
	WREP_FRESH_CONFIRM = 0x60, /* asks for WREP_FRESH_SHOWN */
	/* From a reader's node. */
	WREP_FRESH_SHOWN,     /* no read that begins here from now on sees less than `version` */
	WREP_FRESH_LOCKED,    /* an application's lock on this one database keeps `version` out */
	WREP_FRESH_PROGRESS,  /* the node is applying a large transaction of the subject */
	WREP_FRESH_EVENTUAL,  /* the node does not want to be waited for */
	WREP_FRESH_ASK_AGAIN, /* the node can answer only once `version` is committed */
	WREP_FRESH_HELLO,     /* the node can answer, and wants to be waited for */
	/* To the leader. */
	WREP_FRESH_RENEW,
	WREP_FRESH_SUSPEND, /* a writer wants to stop waiting for a node */
	/* From the leader. */
	WREP_FRESH_LEASE,
	WREP_FRESH_REVOKE,    /* the node is suspended */
	WREP_FRESH_SUSPENDED, /* that node has no lease, and gets none for WREP_SUSPENSION_MS */
	/* Between any two members. */
	WREP_FRESH_WATCH,   /* the sender watches these slots, or wants to */
	WREP_FRESH_WATCHED, /* the sender's changes recall them from now on */
	WREP_FRESH_ASK_USE, /* these three: see in_use.h */
	WREP_FRESH_IN_USE,
	WREP_FRESH_UNUSED,
	WREP_FRESH_ASK_MOVE, /* these two: see moves.h */
	WREP_FRESH_MOVE_ENDED,
	/* From a leader to its successor. */
	WREP_FRESH_EXPIRED, /* all leases that the node got in that term, or before, have ended */
	WREP_FRESH_END,
};

/* Flags of WREP_FRESH_CONFIRM. */
#define WREP_CONFIRM_COMMITTED 1U /* otherwise the version is only submitted, and may never come */
#define WREP_CONFIRM_REPEATED 2U  /* the flag 4 may arrive too, and is ignored */
/* Flag of WREP_FRESH_HELLO. */
#define WREP_HELLO_WATCHES 1U /* otherwise the node watches nothing */
/* Flags of WREP_FRESH_RENEW. */
#define WREP_RENEW_NEW 1U  /* the node has no lease */
#define WREP_RENEW_NONE 2U /* ... and wants none yet */
/* Flag of WREP_FRESH_SUSPEND. */
#define WREP_SUSPEND_IF_OUT 1U /* only if the node neither has a lease nor asks for one */

struct wrep_fresh_note {
	enum wrep_fresh_kind kind;
	uint8_t flags;
	uint64_t subject, version;
};

/* Does the first byte belong to these messages, also to kinds that a later release adds? */
bool wrep_fresh_note_is_ours(const struct rlog_note *bytes);
void wrep_fresh_note_encode(const struct wrep_fresh_note *note, struct rlog_note *out);
/* Decodes a note about fresh reads. False: the bytes are not a message that this release knows. */
bool wrep_fresh_note_decode(const struct rlog_note *bytes, struct wrep_fresh_note *out);

/* ---- read leases -------------------------------------------------------------------------------- */

/* The leader's side of read leases (stale.h).
 *
 * A node is fresh only while it has a lease. A writer that wants to stop waiting for a node has the leader *suspend* it:
 * the leader renews that node's lease no more, and tells the writer once the last one has ended.
 *
 * A node numbers its leases with a *serial*, which changes whenever it has lost or given up one. A request with a new serial
 * therefore ends the previous lease early.
 *
 * A new leader assumes that every node has an *inherited* lease. After a handover, the leader of the term before names the nodes that
 * have none, so a member that has long been silent does not delay the first commit.
 *
 * Pure: no thread, no lock and no clock. Times are in milliseconds of the leader's clock. One caller at a time.
 */

/* A suspension lasts so long after the writer's last request. Writer and leader must agree on it. */
#define WREP_SUSPENSION_MS 500U

struct wrep_lessee {
	uint64_t node; /* 0: the slot is free */
	uint64_t serial, leased_until_ms, suspended_until_ms;
	uint64_t granted_until_ms; /* as `leased_until_ms`, but without inherited leases */
	uint64_t wants_until_ms;   /* it counts as asking for a lease until then */
};

/* The leader's record of the read leases that it has granted. Zero it. */
struct wrep_lessor {
	uint64_t inherited_until_ms; /* a lease of an earlier leader may last until then */
	struct wrep_lessee lessees[RLOG_MEMBERS_MAX];
};

/* Begins to manage read leases, when this node has become the leader. A lease of an earlier leader may last `lease_ms` more. */
void wrep_lessor_begin(struct wrep_lessor *l, unsigned lease_ms, uint64_t now_ms);

/* Have all leases of `node` ended, the inherited one too? */
bool wrep_lessor_has_expired(struct wrep_lessor *l, uint64_t node, uint64_t now_ms);
/* Ends the inherited lease of `node`, which the leader of the term just before has found expired. This node's own grants remain. */
void wrep_lessor_disinherit(struct wrep_lessor *l, uint64_t node, uint64_t now_ms);

struct wrep_lease_request {
	uint64_t node, serial;
	bool is_new;	   /* the node has no lease */
	bool wants_none;   /* ... and only says so */
	unsigned lease_ms; /* the most that it may get; may be 0 */
};

/* Handles a node's request for a read lease. True: it has one for `lease_ms` from now. False: it is suspended, or wants
 * none. */
bool wrep_lessor_renew(struct wrep_lessor *l, const struct wrep_lease_request *request,
		       uint64_t now_ms);

/* Does `node` neither have a lease nor ask for one? Then a suspension takes nothing from it. */
bool wrep_lessor_is_out(struct wrep_lessor *l, uint64_t node, uint64_t now_ms);
/* Suspends `node` for WREP_SUSPENSION_MS. `is_gone`: its process has ended, so the lease ends with its kernel's cache
 * (WREP_CACHE_MS). True: it has no lease any more. */
bool wrep_lessor_suspend(struct wrep_lessor *l, uint64_t node, bool is_gone, uint64_t now_ms);

/* ---- confirmations ------------------------------------------------------------------------------ */

#define WREP_CONFIRM_AGAIN_MS 100U	 /* until an unanswered question is repeated */
#define WREP_CONFIRM_LATE_AGAIN_MS 1000U /* the same for a late reader */

struct wrep_confirmations;

/* One wait. The caller provides the memory, until `release`. */
struct wrep_confirmation_wait {
	bool is_abandoned; /* for `release`; the other fields are private */
	uint64_t version;
	unsigned unwaived_ms; /* for so long it has lacked nothing but waivers */
	LIST_ENTRY(wrep_confirmation_wait) link;
};

/* What the rules decide. None of these may call back. */
struct wrep_confirmation_effects {
	void (*send)(void *ctx, uint64_t node, const struct wrep_fresh_note *note);
	/* Never called by the two functions that take a struct wrep_notice. */
	void (*release)(void *ctx, struct wrep_confirmation_wait *wait);
	/* The node has become late for a first subject, or is late for none any more. */
	void (*changed)(void *ctx, uint64_t node, bool is_late);
	/* Unless the node `is_late`, the leader is to grant it only if the node has no lease anyway. */
	void (*ask_for_waiver)(void *ctx, uint64_t node, bool is_late);
	void (*abandoned)(void *ctx); /* a wait is about to be released without a waiver */
	/* False: the node has turned out to be no reader of a subject whose readers were a guess. */
	bool (*may_read)(void *ctx, uint64_t subject, uint64_t node);
	void *ctx;
};

/* A change, and the nodes that read it. */
struct wrep_notice {
	uint64_t subject, version;
	bool is_guess; /* the readers are not known, so all members are listed */
	unsigned count;
	struct rlog_contact readers[RLOG_MEMBERS_MAX];
};

struct wrep_confirmation_counts {
	uint64_t waits;	   /* changes that have waited for a reader */
	uint64_t timeouts; /* how often a reader has used up the patience */
	unsigned late_count;
	uint64_t late[RLOG_MEMBERS_MAX]; /* IDs of nodes */
};

/* Creates the state of a writer's waits for its readers. A wait that lacks only a waiver is abandoned after `waiver_limit_ms`.
 * NULL: out of memory. The other functions abort then, like wrep_work_make(). */
struct wrep_confirmations *wrep_confirmations_new(unsigned patience_ms, unsigned waiver_limit_ms,
						  const struct wrep_confirmation_effects *effects);
void wrep_confirmations_set_waiver_limit(struct wrep_confirmations *c, unsigned waiver_limit_ms);
/* Releases all waits. Accepts NULL. */
void wrep_confirmations_free(struct wrep_confirmations *c);

/* Notes the leader's word that `node` has no read lease before `until_ms`, so that writers may stop waiting for its
 * confirmation. */
void wrep_confirmations_waived(struct wrep_confirmations *c, uint64_t node, uint64_t until_ms,
			       uint64_t now_ms);
void wrep_confirmations_forget_waivers(struct wrep_confirmations *c);

/* Asks the readers to confirm a change that has just been submitted. Asking now saves a message's delay after the commit. */
void wrep_confirmations_ask(struct wrep_confirmations *c, const struct wrep_notice *notice,
			    uint64_t now_ms);
/* Begins the wait until the readers have confirmed a committed change. True: `wait` will be released; false: there is
 * nothing to wait for. */
bool wrep_confirmations_await(struct wrep_confirmations *c, const struct wrep_notice *notice,
			      struct wrep_confirmation_wait *wait, uint64_t now_ms);
/* Handles a message of the reader `node`, such as its confirmation of a version. */
void wrep_confirmations_heard(struct wrep_confirmations *c, uint64_t node,
			      const struct wrep_fresh_note *note, uint64_t now_ms);
/* Has no confirmation been pending for a while? A tick may then be late. */
bool wrep_confirmations_are_idle(const struct wrep_confirmations *c);
/* Repeats questions, gives up on readers that have not confirmed in time, and releases the waits that are over. Call it
 * every RLOG_TICK_MS, with all members. */
void wrep_confirmations_tick(struct wrep_confirmations *c, const struct rlog_contact *members,
			     unsigned count, uint64_t now_ms);

void wrep_confirmations_count(const struct wrep_confirmations *c,
			      struct wrep_confirmation_counts *out);

#endif
