/* A node's claims: what it has and wants of each file that is open here or delegated to it.
 *
 *	         the leader grants           the grant's index is delivered here
 *	NONE ─────────────────────→ GRANTED ────────────────────────────────────────→ HELD
 *	  ↑                                                                            │ recalled, or unused
 *	  └─────────────────────────── RELEASING ←─────────────────────────────────────┘
 *	       the fence is closed, and nothing is on its way
 *
 * The creator of a file begins at HELD. A verdict that the node does not hold the file leads to NONE from every state.
 * A commit of unknown outcome leads from HELD back to GRANTED, until the Raft log has decided it.
 * A node that has lost a delegation for lack of an answer (table.h) asks for it again only after it has caught up.
 *
 * Pure: verdicts and the applications' doings go in, reports go out. No thread, no lock, no clock. Times are
 * milliseconds of one monotonic clock, which is never 0.
 */
#ifndef WALREPL_DELEGATION_CLAIMS_H
#define WALREPL_DELEGATION_CLAIMS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include "delegation/session.h"

/* What a writer tells its file's claim. */
enum wrep_wish {
	WREP_WISH_REQUEST, /* a request, which is repeated at the grant */
	/* A lock call that has waited as a request is answered. */
	WREP_WISH_SERVED, /* its writer goes on */
	WREP_WISH_FAILED, /* its writer gets SQLITE_BUSY, and may sleep and try again */
	/* A transaction that is expected to write (lock/fcntl_expected.h). */
	WREP_WISH_EXPECTED, /* it begins to read */
	WREP_WISH_ENDED,
};

enum wrep_claim_state {
	WREP_CLAIM_NONE,
	WREP_CLAIM_GRANTED,
	WREP_CLAIM_HELD,      /* transactions may begin */
	WREP_CLAIM_RELEASING, /* those that have begun go on */
};

/* How a file is used. */
#define WREP_USE_DATABASE 1u /* it is a database, or may become one */
#define WREP_USE_WRITABLE 2u

struct wrep_claim;

/* Zero it, and set `session` and `timeout_ms`. */
struct wrep_claims {
	struct wrep_session *session;
	unsigned timeout_ms; /* an open waits so long for the leader, or for the next entry */
	/* The owner keeps these current. */
	uint64_t now_ms;
	uint64_t delivering, delivered; /* the newest entries whose delivery has begun, and ended */
	bool lags;	   /* it is far behind the leader, so a recall ends a grant at once */
	bool stalls;	   /* its disk hangs, so a recall ends any delegation at once */
	uint64_t received; /* the end of this node's Raft log */
	/* After a change of these, the owner calls wrep_claims_report_all(). */
	bool may_hold;
	bool is_fresh;
	bool is_sole_writer; /* no other node writes, so no open has to wait */
	bool wants_all; /* it leads without delegating, and holds every writable database to learn its readers */
	/* Results. */
	uint64_t awaited;	 /* call wrep_claims_tick() once this entry is delivered; 0: none */
	unsigned held;		 /* claims that are not NONE */
	uint64_t grants;	 /* so far */
	uint64_t opens_given_up; /* so far */
	/* Private. */
	uint64_t progress,
		progress_ms; /* `delivered` plus `received`, and when a tick saw that change */
	struct wrep_claim *by_id;
	uint64_t *changed;
	size_t changed_count, changed_room;
	uint64_t *unrenewed;
	size_t unrenewed_count, unrenewed_room;
	uint64_t due_ms;
};

void wrep_claims_clear(struct wrep_claims *c);

/* ---- the applications ---------------------------------------------------------------------------- */

/* Counts an open of file `id` that begins, with WREP_USE_*. Each is paired with wrep_claims_unuse(). */
void wrep_claims_use(struct wrep_claims *c, uint64_t id, unsigned use);
void wrep_claims_unuse(struct wrep_claims *c, uint64_t id);
/* Does an open that has begun still wait for the leader's answer, or for entries that the answer names? */
bool wrep_claims_open_waits(const struct wrep_claims *c, uint64_t id);
/* Makes this node a dormant reader (fresh/dormant.h), until the next use or grant. False: it is opening or holds the file. */
bool wrep_claims_doze(struct wrep_claims *c, uint64_t id);
/* Notes an open that has succeeded. Each that `is_first` of its file is paired with wrep_claims_closed(), at the last close. */
void wrep_claims_opened(struct wrep_claims *c, uint64_t id, unsigned use, bool is_first);
/* Notes a close of a descriptor of the file's only open. The kernel reports the last close only after close(2) has
 * returned. Until then the holder delays the opens of other nodes, so that the next program counts as alone. */
void wrep_claims_closing(struct wrep_claims *c, uint64_t id);
void wrep_claims_closed(struct wrep_claims *c, uint64_t id);

/* Makes this node the holder of a file that it has created. With `expects_commit`, it delays the
 * opens of other nodes until its first commit or last close, or for a short time. SQLite's busy
 * timeout does not cover a `PRAGMA journal_mode` that has read the empty file. */
void wrep_claims_created(struct wrep_claims *c, uint64_t id, bool expects_commit);
void wrep_claims_wish(struct wrep_claims *c, uint64_t id, enum wrep_wish wish);
/* Notes that a commit of this node was delivered. True: the delegation is recalled. */
bool wrep_claims_committed(struct wrep_claims *c, uint64_t id);
/* Counts a commit of this node whose outcome is unknown (`begins`), or one such that the log has now decided. */
void wrep_claims_doubt(struct wrep_claims *c, uint64_t id, bool begins);

enum wrep_claim_state wrep_claims_state(const struct wrep_claims *c, uint64_t id);
/* Stores the other nodes that read the file, and returns their number; -1: it does not know them. */
int wrep_claims_readers(const struct wrep_claims *c, uint64_t id, uint64_t out[RLOG_MEMBERS_MAX]);
/* So many of those, the last, are dormant. This node's commits wait for the others. */
unsigned wrep_claims_dormant_readers(const struct wrep_claims *c, uint64_t id);

/* ---- the leader, and time ------------------------------------------------------------------------ */

void wrep_claims_verdict(struct wrep_claims *c, const struct wrep_message *m);
/* Reports every claim to the leader again: at the beginning of a session, and after a change of the settings. */
void wrep_claims_report_all(struct wrep_claims *c);
/* Makes the readers of each file count as unknown soon, unless a verdict repeats them. For a new session: if
 * leaders change faster than they recover, none tells of new readers, and their opens give up waiting. */
void wrep_claims_doubt_readers(struct wrep_claims *c);
/* Takes the delegations of all files that are in use, after the node has been writing as the only one that may. */
void wrep_claims_adopt(struct wrep_claims *c);
/* Gives up all delegations, whatever the node's writers are doing. */
void wrep_claims_drop(struct wrep_claims *c);
void wrep_claims_tick(struct wrep_claims *c);

/* ---- the write fence ----------------------------------------------------------------------------- */

/* The next file whose fence, or whose waiting opens, need attention; 0: none. Verdicts, ticks and changes of the
 * settings add to these. */
uint64_t wrep_claims_next_changed(struct wrep_claims *c);

struct wrep_claim_step {
	enum wrep_claim_state state;
	unsigned again_ms; /* take another step after this time; 0: only after a change */
	bool is_hot; /* a writer has committed a moment ago, and may unlock for an instant only */
};
/* Advances to HELD or RELEASING where that is due. `is_writing`: a transaction is under way. The caller then opens the
 * fence of a file that is HELD, and closes that of any other. */
struct wrep_claim_step wrep_claims_step(struct wrep_claims *c, uint64_t id, bool is_writing);
/* Gives a RELEASING delegation back. The fence is closed, and no commit is on its way. */
void wrep_claims_release(struct wrep_claims *c, uint64_t id);

/* Notes that the applier has just found an application in the way of a recall. */
void wrep_claims_blocked(struct wrep_claims *c, uint64_t id);

/* ---- renewals ------------------------------------------------------------------------------------ */

/* The next file whose recall is unanswered for a while; 0: none. Ticks add to these, again and again. `*is_blocked`:
 * wrep_claims_blocked() was called a moment ago. */
uint64_t wrep_claims_next_unrenewed(struct wrep_claims *c, bool *is_blocked);
/* Renews a recalled delegation, and tells the leader why: WREP_REPORT_KEEPS or WREP_REPORT_COMMITS. */
void wrep_claims_renew(struct wrep_claims *c, uint64_t id, uint8_t reason);

struct wrep_claim_status {
	enum wrep_claim_state state;
	bool is_recalled;
	bool is_behind;	       /* it has yet to apply the last holder's commits */
	bool is_holder_silent; /* the holder has neither released nor renewed it */
	uint64_t holder;       /* as the leader last said; 0: not known */
	unsigned waits_ms;     /* how long a writer has waited, at least 1; 0: none waits */
};
struct wrep_claim_status wrep_claims_status(const struct wrep_claims *c, uint64_t id);
/* The longest time, in ms, for which a writer on this node has been waiting for any file's delegation. */
unsigned wrep_claims_longest_wait_ms(const struct wrep_claims *c);
/* The longest wait of a writer, in ms, among the files of which this node has yet to apply the last holder's commits. */
unsigned wrep_claims_behind_wait_ms(const struct wrep_claims *c);

#endif
