/* See claims.h.
 *
 * Every event changes a claim and then calls settle(), which reports it if the leader would notice a difference.
 */
#include "delegation/claims.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include "array.h"
#include "hash.h"

/* ---- turns -------------------------------------------------------------------------------------- */

/* When a node asks for a file's delegation, and how long it keeps one that is recalled.
 *
 * A waiting request repeats its wish. If its lock call fails, SQLite sleeps before it tries again, and the node predicts that
 * attempt from the last pause. It wants the delegation until then, and keeps it until then, because otherwise the writer would
 * never find the fence open. These times decide only who writes next, never what is committed.
 */

#define FORGET_MS 2000	  /* an attempt after a longer pause is a new writer's */
#define LATE_MS 50	  /* how late a program may be on a busy machine */
#define GROWTH_MAX_MS 50  /* a sleep is at most this much longer than the one before */
#define LONG_SLEEP_MS 300 /* other nodes write during a sleep of this length ... */
#define EARLY_MS 150	  /* ... until so long before its end */
#define REQUEST_MS 100	  /* the host repeats a waiting request sooner than this */
#define HOT_MS 2	  /* a writer that commits again within this time is not pausing */
/* Writers that do not pause keep a recalled delegation for a quantum that pays for the handover. With this one, three
 * nodes come round within 100 ms. */
#define QUANTUM_MS 15
#define QUANTUM_TRIPS 10
#define HANDOVER_MS 4  /* from the decision to release until the next holder's fence is open */
#define EXPECTED_MS 20 /* for a transaction that has read to begin writing */
#define FEW_FAILURES 2 /* after so many in a row, a writer is taken to retry until it succeeds */

/* The timing of a file's writers on this node, which decides when it asks for the delegation and for how long it keeps it.
 * All zero at first. */
struct turn {
	bool sleeps; /* the writer is an SQLite between two attempts, and no request */
	uint64_t since_ms, tried_ms; /* the first and the last attempt of the waiting writers */
	uint64_t wakes_ms;	     /* a writer that sleeps for long is not expected before */
	uint64_t until_ms;	     /* the next attempt is expected by then */
	uint64_t held_ms;	     /* when the node got the delegation */
	uint64_t wrote_ms;	     /* its last commit */
	uint64_t began_ms;	     /* its first commit since `held_ms`; until then that time */
	unsigned trip_ms;	     /* as of the last recall */
	/* Lock calls that have waited and failed since the last commit: how many, the last one's end, and the pause after it. */
	unsigned failures;
	uint64_t failed_ms, slept_ms;
	uint64_t expected_ms; /* a transaction that reads is expected to write by then */
	uint64_t ended_ms;    /* the end of the last such transaction that committed */
	bool pauses; /* it follows a pause and no other writer waits here, so it needs no quantum */
};

static uint64_t lesser(uint64_t a, uint64_t b)
{
	return a < b ? a : b;
}

/* Does a writer still wait for the file? A commit since its last attempt ends the wait. */
static bool is_waiting(const struct turn *t, uint64_t now_ms)
{
	return now_ms < t->until_ms && (t->wrote_ms < t->tried_ms || t->held_ms < t->tried_ms);
}

/* Notes a request that waits for the delegation. */
static void turn_wish(struct turn *t, uint64_t now_ms)
{
	const bool is_new =
		!t->tried_ms || now_ms - t->tried_ms > FORGET_MS || t->wrote_ms > t->tried_ms;
	const uint64_t until = now_ms + REQUEST_MS;

	if (t->failures && t->tried_ms <= t->failed_ms)
		t->slept_ms = now_ms - t->failed_ms;
	if (is_new)
		t->since_ms = now_ms;
	if (is_new || until > t->until_ms)
		t->until_ms = until;
	t->wakes_ms = 0;
	t->sleeps = false;
	t->tried_ms = now_ms;
	t->wrote_ms = lesser(t->wrote_ms, now_ms - 1);
}

/* Notes the answer to a writer's lock call that has waited. A program that gives up after SQLITE_BUSY must not make
 * other nodes wait, and one that retries must find the delegation here. So the node waits longer with each failure. */
static void turn_answered(struct turn *t, bool fails, uint64_t now_ms)
{
	t->until_ms = now_ms + HANDOVER_MS;
	if (!fails)
		return;
	t->failures = t->failures && t->slept_ms <= FORGET_MS ? t->failures + 1 : 1;
	t->failed_ms = now_ms;
	if (t->failures <= FEW_FAILURES) {
		t->until_ms +=
			t->failures; /* SQLite's busy handler first sleeps 1 ms, and then 2 */
		return;
	}
	t->sleeps = true;
	t->until_ms = now_ms + t->slept_ms + lesser(2 * t->slept_ms, GROWTH_MAX_MS) + LATE_MS;
	t->wakes_ms = t->slept_ms > LONG_SLEEP_MS ? now_ms + t->slept_ms - EARLY_MS : 0;
}

/* Forgets a waiting SQLite, after the last application has closed the file. */
static void turn_forget_sqlite(struct turn *t)
{
	if (t->sleeps)
		t->until_ms = t->tried_ms = 0;
}

/* Begins the node's turn, when it has got the delegation. */
static void turn_begin(struct turn *t, uint64_t now_ms)
{
	t->held_ms = t->began_ms = now_ms;
}

static void turn_committed(struct turn *t, uint64_t now_ms)
{
	if (t->wrote_ms < t->held_ms)
		t->began_ms = now_ms;
	t->pauses = t->pauses && t->expected_ms;
	t->wrote_ms = now_ms;
	t->expected_ms = 0;
	t->failures = 0;
}

/* Should the node ask for the delegation now? */
static bool turn_is_wanted(const struct turn *t, uint64_t now_ms)
{
	return is_waiting(t, now_ms) && now_ms >= t->wakes_ms;
}

/* When the result of turn_is_wanted() changes by itself; 0: never. */
static uint64_t turn_next_change(const struct turn *t, uint64_t now_ms)
{
	if (!is_waiting(t, now_ms))
		return 0;
	return now_ms < t->wakes_ms ? t->wakes_ms : t->until_ms;
}

/* How long a writer has waited, at least 1; 0: none waits. */
static unsigned turn_waits_ms(const struct turn *t, uint64_t now_ms)
{
	return is_waiting(t, now_ms) ? (unsigned)(now_ms - t->since_ms) + 1 : 0;
}

/* Was the last commit so recent that its writer may still wait for the readers' confirmations, or begin again at once? */
static bool is_hot(const struct turn *t, uint64_t now_ms)
{
	return now_ms <= t->wrote_ms + HOT_MS + 2ull * t->trip_ms;
}

static uint64_t quantum_end_ms(const struct turn *t)
{
	return t->began_ms + QUANTUM_MS + (uint64_t)QUANTUM_TRIPS * t->trip_ms;
}

/* Notes a transaction that is expected to write. After the quantum, it cannot delay a recall that came before it. */
static void turn_expect(struct turn *t, bool is_recalled, uint64_t now_ms)
{
	const uint64_t asked_ms = t->wrote_ms < t->held_ms ? t->since_ms : now_ms;

	t->pauses = !is_hot(t, asked_ms) && asked_ms > t->ended_ms + HOT_MS;
	if (!is_recalled || now_ms < quantum_end_ms(t))
		t->expected_ms = now_ms + EXPECTED_MS;
}

static void turn_ended(struct turn *t, uint64_t now_ms)
{
	t->expected_ms = 0;
	if (t->ended_ms < t->wrote_ms)
		t->ended_ms = now_ms;
}

/* How long to keep a recalled delegation. 0: release it; otherwise ask again after so many milliseconds, or after a commit. */
static unsigned turn_keeps_ms(const struct turn *t, bool is_writing, uint64_t now_ms)
{
	if (now_ms < t->expected_ms)
		return 1;
	if (t->wrote_ms < t->held_ms && !is_writing)
		return turn_is_wanted(t, now_ms) ? 1 : 0;
	if ((t->pauses && t->wrote_ms >= t->held_ms) || (!is_writing && !is_hot(t, now_ms)))
		return 0;
	return now_ms < quantum_end_ms(t);
}

/* ---- claims ------------------------------------------------------------------------------------- */

#define BEHIND_MS 50   /* between two looks at a grant that the node is behind */
#define RECHECK_MS 200 /* until the leader has acknowledged a report, mostly */
#define CLOSING_MS \
	100 /* from a close until the kernel reports it, unless the descriptor was not the last */
#define FIRST_COMMIT_MAX_MS 500 /* for which a creator delays the opens of other nodes */
#define COMMITTED_MS \
	100 /* a writer may wait for its readers, with its lock, for so long after a commit */
#define RENEW_MS 100   /* from a recall to its first renewal, and between two */
#define UNUSED_MS 2000 /* a file that no node has open is given back after this time */

struct wrep_claim {
	uint64_t id;
	UT_hash_handle hh;
	enum wrep_claim_state state;
	struct turn turn;
	/* Local use. */
	unsigned opening; /* opens that have begun */
	unsigned open;	  /* more than 1 only while a snapshot transfer replaces the file */
	unsigned use;	  /* WREP_USE_* of all opens since the file was last unused */
	bool is_dormant;
	uint64_t unused_ms, granted_ms;
	uint64_t closing_until_ms;
	uint64_t first_commit_until_ms; /* its creator's first commit is expected by then; 0: not */
	unsigned doubts; /* commits of this node that have timed out, and may still take effect */
	/* An open waits until then; 0: none does. It needs an answer to report `open_seq`, and then `index`. */
	uint64_t open_until_ms, open_seq;
	bool is_answered;
	/* From the leader. */
	uint64_t index, holder;
	bool is_recalled, is_shared;
	bool is_holder_silent;
	bool is_behind; /* it was revoked or forfeited, and the applier has not come to `index` since */
	/* When the next renewal is due; 0: the leader awaits none. */
	uint64_t renew_ms, blocked_ms;
	uint64_t renewed_ms;   /* the time of the recall, or of the last renewal */
	bool is_unrenewed;     /* it is in `unrenewed` */
	bool owes_report;      /* the leader waits for a confirmation */
	int reader_count;      /* -1: not known */
	uint8_t dormant_count; /* the last of the readers */
	uint64_t *readers;
	uint64_t readers_until_ms; /* they count until then, unless a verdict comes; 0: for ever */
	/* The last report. A verdict that has not seen `holds_seq` says nothing about the delegation. */
	uint8_t reported;
	bool was_dormant;
	uint64_t holds_seq;
};

static struct wrep_claim *find(const struct wrep_claims *c, uint64_t id)
{
	struct wrep_claim *claim;

	HASH_FIND(hh, c->by_id, &id, sizeof id, claim);
	return claim;
}

static struct wrep_claim *find_or_add(struct wrep_claims *c, uint64_t id)
{
	struct wrep_claim *claim = find(c, id);

	if (claim)
		return claim;
	claim = malloc(sizeof *claim);
	if (claim) {
		*claim = (struct wrep_claim){.id = id, .reader_count = -1};
		HASH_ADD(hh, c->by_id, id, sizeof claim->id, claim);
	}
	if (!claim || !claim->hh.tbl)
		abort(); /* as wrep_work_make() */
	return claim;
}

static void remove_claim(struct wrep_claims *c, struct wrep_claim *claim)
{
	HASH_DEL(c->by_id, claim); // NOLINT(clang-analyzer-unix.Malloc): it cannot follow uthash
	free(claim->readers);
	free(claim);
}

static void note_change(struct wrep_claims *c, const struct wrep_claim *claim)
{
	if (rlog_array_reserve(&c->changed, &c->changed_room, c->changed_count + 1,
			       sizeof *c->changed))
		abort(); /* as wrep_work_make() */
	c->changed[c->changed_count++] = claim->id;
}

static void enter(struct wrep_claims *c, struct wrep_claim *claim, enum wrep_claim_state state)
{
	assert(state != WREP_CLAIM_GRANTED || claim->state == WREP_CLAIM_NONE || claim->doubts);
	assert(state != WREP_CLAIM_RELEASING || claim->state == WREP_CLAIM_HELD);
	assert(state != WREP_CLAIM_NONE || (claim->state != WREP_CLAIM_NONE && c->held > 0));
	c->held += (unsigned)((state != WREP_CLAIM_NONE) - (claim->state != WREP_CLAIM_NONE));
	claim->state = state;
	claim->first_commit_until_ms = 0;
	if (state == WREP_CLAIM_HELD) {
		c->grants++;
		claim->unused_ms = c->now_ms;
		turn_begin(&claim->turn, c->now_ms);
	} else if (state == WREP_CLAIM_NONE) {
		claim->is_recalled = claim->is_shared = false;
		claim->reader_count = -1;
		claim->holder = claim->renew_ms = 0;
	}
}

/* ---- reports ------------------------------------------------------------------------------------- */

static bool is_used(const struct wrep_claim *claim)
{
	return claim->opening || claim->open;
}

/* The claim's WREP_REPORT_* flags. A creator's open is reported early: a second report would confirm other nodes' opens. */
static uint8_t flags_of(const struct wrep_claims *c, const struct wrep_claim *claim)
{
	const bool is_open = (is_used(claim) && (claim->use & WREP_USE_DATABASE)) ||
			     claim->first_commit_until_ms;
	const bool may_hold = c->may_hold && !claim->is_behind;
	const bool is_writable = is_open && may_hold && (claim->use & WREP_USE_WRITABLE);
	const bool holds = claim->state != WREP_CLAIM_NONE;
	const bool wants = (may_hold && turn_is_wanted(&claim->turn, c->now_ms)) ||
			   (is_writable && c->wants_all);

	return (is_open ? WREP_REPORT_OPEN : 0) | (is_open && c->is_fresh ? WREP_REPORT_FRESH : 0) |
	       (is_writable ? WREP_REPORT_WRITABLE : 0) |
	       (is_open && claim->open_until_ms && !claim->is_answered ? WREP_REPORT_OPENING : 0) |
	       (holds ? WREP_REPORT_HOLDS : 0) | (wants && !holds ? WREP_REPORT_WANTS : 0);
}

/* Sends the claim's report to the leader. `renewal`: as for wrep_claims_renew(), or 0. */
static void report(struct wrep_claims *c, struct wrep_claim *claim, uint8_t renewal)
{
	const uint8_t flags = flags_of(c, claim);
	struct wrep_message m = {.kind = WREP_MSG_REPORT,
				 .flags = flags | renewal,
				 .id = claim->id,
				 .index = c->delivering,
				 .dormant = claim->is_dormant};
	const uint64_t seq = wrep_session_send(c->session, &m);

	if ((m.flags ^ claim->reported) & WREP_REPORT_HOLDS)
		claim->holds_seq = seq;
	if (m.flags & ~claim->reported & WREP_REPORT_OPENING)
		claim->open_seq = seq;
	if (renewal)
		claim->renewed_ms = c->now_ms;
	claim->reported = flags;
	claim->was_dormant = claim->is_dormant;
	claim->owes_report = false;
}

static void note_due(struct wrep_claims *c, uint64_t at_ms)
{
	if (at_ms && at_ms < c->due_ms)
		c->due_ms = at_ms;
}

static bool is_unneeded(const struct wrep_claim *claim)
{
	return claim->state == WREP_CLAIM_HELD && !is_used(claim) && !claim->is_shared;
}

static bool awaits_index(const struct wrep_claim *claim)
{
	return claim->state == WREP_CLAIM_GRANTED || claim->is_behind ||
	       (claim->open_until_ms && claim->is_answered);
}

/* Reports the claim if it has changed, and notes its next deadline. Follows every change. May free the claim. */
static void settle(struct wrep_claims *c, struct wrep_claim *claim)
{
	const uint64_t wish_ms = turn_next_change(&claim->turn, c->now_ms);

	assert(claim->state != WREP_CLAIM_NONE || !(claim->is_recalled || claim->is_shared));
	assert(claim->reader_count <= 0 || claim->readers);
	if (claim->first_commit_until_ms <= c->now_ms)
		claim->first_commit_until_ms = 0;
	if (flags_of(c, claim) != claim->reported || claim->is_dormant != claim->was_dormant ||
	    (claim->owes_report && claim->closing_until_ms <= c->now_ms &&
	     !claim->first_commit_until_ms))
		report(c, claim, 0);
	if (claim->owes_report && claim->closing_until_ms > c->now_ms)
		note_due(c, claim->closing_until_ms);
	note_due(c, claim->first_commit_until_ms);
	if (awaits_index(claim) && claim->index > c->delivered &&
	    (!c->awaited || claim->index < c->awaited))
		c->awaited = claim->index;
	note_due(c, claim->open_until_ms);
	note_due(c, wish_ms);
	note_due(c, claim->renew_ms);
	if (is_unneeded(claim))
		note_due(c, claim->unused_ms + UNUSED_MS);
	if (claim->state != WREP_CLAIM_NONE || is_used(claim) || wish_ms || claim->doubts)
		return;
	/* Until the leader has seen a release, an older verdict may still repeat the grant. */
	if (claim->holds_seq > c->session->acked)
		note_due(c, c->now_ms + RECHECK_MS);
	else
		remove_claim(c, claim);
}

/* ---- the applications ---------------------------------------------------------------------------- */

static bool is_reachable(const struct wrep_claims *c)
{
	const struct wrep_session *s = c->session;

	return s->heard_ms ? c->now_ms < s->heard_ms + c->timeout_ms : s->leader != 0;
}

/* Adds `use` to the claim. A new use of a database makes the open wait for the leader, unless this node holds it unrecalled.
 * For a dormant reader, any use is new. */
static void add_use(struct wrep_claims *c, struct wrep_claim *claim, unsigned use)
{
	const unsigned wakes = claim->is_dormant ? WREP_USE_DATABASE : 0;
	const unsigned news =
		wakes | (use & ~claim->use & (c->may_hold ? ~0u : ~WREP_USE_WRITABLE));

	use |= wakes;
	claim->use |= use;
	claim->is_dormant = false;
	if (news && (use & WREP_USE_DATABASE) && is_reachable(c) && !c->is_sole_writer &&
	    (c->is_fresh || (c->may_hold && (use & WREP_USE_WRITABLE))) &&
	    (claim->state != WREP_CLAIM_HELD || claim->is_recalled)) {
		claim->open_until_ms = c->now_ms + c->timeout_ms;
		claim->is_answered = false;
		claim->reported &= (uint8_t)~WREP_REPORT_OPENING;
	}
}

void wrep_claims_use(struct wrep_claims *c, uint64_t id, unsigned use)
{
	struct wrep_claim *claim = find_or_add(c, id);

	claim->opening++;
	claim->closing_until_ms = 0;
	add_use(c, claim, use);
	settle(c, claim);
}

static void settle_use(struct wrep_claims *c, struct wrep_claim *claim)
{
	if (!is_used(claim)) {
		claim->use = 0;
		claim->is_dormant = false;
		claim->unused_ms = c->now_ms;
		claim->open_until_ms = 0;
		turn_forget_sqlite(&claim->turn);
	}
	settle(c, claim);
}

void wrep_claims_unuse(struct wrep_claims *c, uint64_t id)
{
	struct wrep_claim *claim = find(c, id);

	assert(claim && claim->opening > 0);
	claim->opening--;
	settle_use(c, claim);
}

bool wrep_claims_open_waits(const struct wrep_claims *c, uint64_t id)
{
	const struct wrep_claim *claim = find(c, id);

	return claim && claim->open_until_ms;
}

bool wrep_claims_doze(struct wrep_claims *c, uint64_t id)
{
	struct wrep_claim *claim = find(c, id);

	if (!claim || !claim->open || claim->opening || claim->open_until_ms ||
	    claim->state != WREP_CLAIM_NONE)
		return false;
	claim->is_dormant = true;
	settle(c, claim);
	return true;
}

void wrep_claims_opened(struct wrep_claims *c, uint64_t id, unsigned use, bool is_first)
{
	struct wrep_claim *claim = find_or_add(c, id);

	/* A local file that becomes a database brings its opens along, and the leader has yet to hear of them. */
	if (!is_used(claim))
		add_use(c, claim, use);
	claim->open += is_first;
	claim->use |= use;
	settle(c, claim);
}

void wrep_claims_closing(struct wrep_claims *c, uint64_t id)
{
	struct wrep_claim *claim = find(c, id);

	if (claim && !claim->opening && !claim->owes_report)
		claim->closing_until_ms = c->now_ms + CLOSING_MS;
}

void wrep_claims_closed(struct wrep_claims *c, uint64_t id)
{
	struct wrep_claim *claim = find(c, id);

	assert(claim && claim->open > 0);
	claim->open--;
	claim->closing_until_ms = claim->first_commit_until_ms = 0;
	settle_use(c, claim);
}

void wrep_claims_created(struct wrep_claims *c, uint64_t id, bool expects_commit)
{
	struct wrep_claim *claim = find_or_add(c, id);

	turn_wish(&claim->turn, c->now_ms);
	enter(c, claim, WREP_CLAIM_HELD);
	claim->reader_count = 0;
	claim->use |= WREP_USE_WRITABLE;
	/* No other node can open the file before this one has confirmed it. Such an open may hold the kernel's lock on its
	 * directory, so the delay stays below a quarter of `timeout_ms`, after which a wait for that lock makes a node
	 * stale. */
	if (expects_commit)
		claim->first_commit_until_ms =
			c->now_ms + lesser(c->timeout_ms / 8, FIRST_COMMIT_MAX_MS);
	settle(c, claim);
}

void wrep_claims_wish(struct wrep_claims *c, uint64_t id, enum wrep_wish wish)
{
	struct wrep_claim *claim = find_or_add(c, id);

	if (wish == WREP_WISH_SERVED || wish == WREP_WISH_FAILED)
		turn_answered(&claim->turn, wish == WREP_WISH_FAILED, c->now_ms);
	else if (wish == WREP_WISH_EXPECTED)
		turn_expect(&claim->turn, claim->is_recalled, c->now_ms);
	else if (wish == WREP_WISH_ENDED)
		turn_ended(&claim->turn, c->now_ms);
	else if (claim->state != WREP_CLAIM_HELD)
		turn_wish(&claim->turn, c->now_ms);
	else
		claim->turn.pauses = false;
	settle(c, claim);
}

bool wrep_claims_committed(struct wrep_claims *c, uint64_t id)
{
	struct wrep_claim *claim = find(c, id);
	bool is_recalled;

	if (!claim)
		return false;
	turn_committed(&claim->turn, c->now_ms);
	claim->unused_ms = c->now_ms;
	is_recalled = claim->is_recalled;
	if (claim->first_commit_until_ms) {
		claim->first_commit_until_ms = 0;
		settle(c, claim);
	}
	return is_recalled;
}

void wrep_claims_doubt(struct wrep_claims *c, uint64_t id, bool begins)
{
	struct wrep_claim *claim = find_or_add(c, id);

	assert(begins || claim->doubts > 0);
	claim->doubts += begins ? 1 : -1u;
	if (begins && claim->state == WREP_CLAIM_HELD)
		enter(c, claim, WREP_CLAIM_GRANTED);
	note_change(c, claim);
	settle(c, claim);
}

enum wrep_claim_state wrep_claims_state(const struct wrep_claims *c, uint64_t id)
{
	const struct wrep_claim *claim = find(c, id);

	return claim ? claim->state : WREP_CLAIM_NONE;
}

int wrep_claims_readers(const struct wrep_claims *c, uint64_t id, uint64_t out[RLOG_MEMBERS_MAX])
{
	const struct wrep_claim *claim = find(c, id);

	if (claim && claim->readers_until_ms && c->now_ms >= claim->readers_until_ms)
		return -1;
	if (claim && claim->reader_count > 0)
		memcpy(out, claim->readers, (size_t)claim->reader_count * sizeof *out);
	return claim ? claim->reader_count : -1;
}

unsigned wrep_claims_dormant_readers(const struct wrep_claims *c, uint64_t id)
{
	const struct wrep_claim *claim = find(c, id);

	return claim ? claim->dormant_count : 0;
}

/* ---- the leader, and time ------------------------------------------------------------------------ */

static void set_readers(struct wrep_claim *claim, const struct wrep_message *m)
{
	const size_t bytes = m->reader_count * sizeof *m->readers;

	free(claim->readers);
	claim->readers_until_ms = 0;
	claim->readers = bytes ? malloc(bytes) : NULL;
	claim->reader_count = bytes && !claim->readers ? -1 : (int)m->reader_count;
	claim->dormant_count = (uint8_t)lesser(m->dormant, m->reader_count);
	if (claim->readers)
		memcpy(claim->readers, m->readers, bytes);
}

static void take_grant(struct wrep_claims *c, struct wrep_claim *claim,
		       const struct wrep_message *m)
{
	const bool is_recalled = m->flags & WREP_VERDICT_RECALLED;

	if (claim->state == WREP_CLAIM_NONE || is_recalled != claim->is_recalled)
		note_change(c, claim);
	if (claim->state == WREP_CLAIM_NONE) {
		enter(c, claim, WREP_CLAIM_GRANTED);
		claim->granted_ms = c->now_ms;
		/* The leader needs no report of its own grant. */
		claim->reported = (claim->reported | WREP_REPORT_HOLDS) & ~WREP_REPORT_WANTS;
		add_use(c, claim, 0); /* a dormant reader wakes while it catches up */
	}
	if (claim->state ==
	    WREP_CLAIM_GRANTED) /* a new leader may lack the entry that the last one named */
		claim->index = m->index;
	claim->turn.trip_ms = m->trip_ms;
	if (is_recalled && (m->flags & WREP_VERDICT_TIMED) && !claim->renew_ms) {
		claim->renewed_ms = c->now_ms;
		claim->renew_ms = c->now_ms + RENEW_MS;
	}
	claim->is_recalled = is_recalled;
	claim->is_behind = false;
	claim->is_shared = m->flags & WREP_VERDICT_SHARED;
	set_readers(claim, m);
}

/* Lets the waiting opens and the write fence of the claim go on, once the entry that they wait for has been delivered. */
static void check_index(struct wrep_claims *c, struct wrep_claim *claim)
{
	if (claim->open_until_ms && claim->is_answered &&
	    claim->open_until_ms < c->progress_ms + c->timeout_ms)
		claim->open_until_ms = c->progress_ms + c->timeout_ms;
	if (!awaits_index(claim) || claim->index > c->delivered)
		return;
	if (claim->is_answered)
		claim->open_until_ms = 0;
	note_change(c, claim);
}

/* Gives a recalled delegation up if the node stalls or lags, before the leader must revoke it. The fence closes later. */
static void forfeit_if_unable(struct wrep_claims *c, struct wrep_claim *claim)
{
	const bool is_behind = claim->state == WREP_CLAIM_GRANTED && claim->index > c->delivered;

	if (!claim->is_recalled || !(c->stalls || (c->lags && is_behind)))
		return;
	enter(c, claim, WREP_CLAIM_NONE);
	claim->is_behind = true;
	note_change(c, claim);
}

void wrep_claims_verdict(struct wrep_claims *c, const struct wrep_message *m)
{
	struct wrep_claim *claim = find_or_add(c, m->id);

	assert(m->kind == WREP_MSG_VERDICT);
	if (m->ack >= claim->holds_seq && (m->flags & WREP_VERDICT_GRANTED)) {
		take_grant(c, claim, m);
	} else if (m->ack >= claim->holds_seq && claim->state != WREP_CLAIM_NONE) {
		enter(c, claim, WREP_CLAIM_NONE);
		note_change(c, claim);
		claim->is_behind = m->flags & WREP_VERDICT_REVOKED;
		if (claim->is_behind)
			claim->index = m->index;
	}
	claim->holder = m->node;
	claim->is_holder_silent =
		(m->flags & (WREP_VERDICT_TIMED | WREP_VERDICT_RENEWED)) == WREP_VERDICT_TIMED;
	if ((m->flags & WREP_VERDICT_OPENED) && claim->open_until_ms && m->ack >= claim->open_seq) {
		claim->is_answered = true;
		claim->index = m->index;
		claim->reported &= (uint8_t)~WREP_REPORT_OPENING;
	}
	check_index(c, claim);
	if (m->flags & WREP_VERDICT_CONFIRM)
		claim->owes_report = true;
	forfeit_if_unable(c, claim);
	settle(c, claim);
}

void wrep_claims_report_all(struct wrep_claims *c)
{
	for (struct wrep_claim *claim = c->by_id, *next; claim; claim = next) {
		next = claim->hh.next;
		claim->reported = 0;
		claim->holds_seq = 0;
		claim->is_behind =
			false; /* a new leader may lack the entry that the last one named */
		if (!c->may_hold && claim->state != WREP_CLAIM_NONE)
			note_change(c, claim);
		settle(c, claim);
	}
}

void wrep_claims_doubt_readers(struct wrep_claims *c)
{
	/* The delay is longer than a new leader waits for a silent member, and shorter than an open waits for the leader. */
	for (struct wrep_claim *claim = c->by_id; claim; claim = claim->hh.next)
		if (claim->reader_count >= 0 && !claim->readers_until_ms)
			claim->readers_until_ms = c->now_ms + c->timeout_ms * 3 / 4;
}

void wrep_claims_adopt(struct wrep_claims *c)
{
	for (struct wrep_claim *claim = c->by_id, *next; claim; claim = next) {
		next = claim->hh.next;
		if (is_used(claim) && claim->state != WREP_CLAIM_HELD)
			enter(c, claim, WREP_CLAIM_HELD);
		settle(c, claim);
	}
}

void wrep_claims_drop(struct wrep_claims *c)
{
	for (struct wrep_claim *claim = c->by_id, *next; claim; claim = next) {
		next = claim->hh.next;
		if (claim->state != WREP_CLAIM_NONE) {
			enter(c, claim, WREP_CLAIM_NONE);
			note_change(c, claim);
		}
		settle(c, claim);
	}
}

static void check_renewal(struct wrep_claims *c, struct wrep_claim *claim)
{
	if (!claim->renew_ms || c->now_ms < claim->renew_ms)
		return;
	claim->renew_ms =
		c->now_ms + RENEW_MS - RLOG_TICK_MS / 5; /* a tick may come a little early */
	if (claim->is_unrenewed || claim->state == WREP_CLAIM_GRANTED)
		return;
	if (rlog_array_reserve(&c->unrenewed, &c->unrenewed_room, c->unrenewed_count + 1,
			       sizeof *c->unrenewed))
		abort(); /* as wrep_work_make() */
	c->unrenewed[c->unrenewed_count++] = claim->id;
	claim->is_unrenewed = true;
}

void wrep_claims_tick(struct wrep_claims *c)
{
	if (c->delivered + c->received != c->progress)
		c->progress_ms = c->now_ms;
	c->progress = c->delivered + c->received;
	if (c->now_ms < c->due_ms && (!c->awaited || c->delivered < c->awaited))
		return;
	c->due_ms = UINT64_MAX;
	c->awaited = 0;
	for (struct wrep_claim *claim = c->by_id, *next; claim; claim = next) {
		next = claim->hh.next;
		check_index(c, claim);
		forfeit_if_unable(c, claim);
		check_renewal(c, claim);
		if (claim->open_until_ms && claim->open_until_ms <= c->now_ms) {
			claim->open_until_ms = 0;
			c->opens_given_up++;
			note_change(c, claim);
		} else if (is_unneeded(claim) && claim->unused_ms + UNUSED_MS <= c->now_ms) {
			note_change(c, claim);
		}
		settle(c, claim);
	}
}

/* ---- the write fence ----------------------------------------------------------------------------- */

uint64_t wrep_claims_next_changed(struct wrep_claims *c)
{
	return c->changed_count ? c->changed[--c->changed_count] : 0;
}

static bool must_release(const struct wrep_claims *c, const struct wrep_claim *claim)
{
	return !c->may_hold || (is_unneeded(claim) && claim->unused_ms + UNUSED_MS <= c->now_ms);
}

/* Could the leader revoke it before a transaction that begins now has renewed it? The leader waits for 5/8 of `timeout_ms`. */
static bool expires_soon(const struct wrep_claims *c, const struct wrep_claim *claim)
{
	return claim->renew_ms && c->now_ms >= claim->renewed_ms + c->timeout_ms * 3 / 8;
}

struct wrep_claim_step wrep_claims_step(struct wrep_claims *c, uint64_t id, bool is_writing)
{
	struct wrep_claim *claim = find(c, id);
	struct wrep_claim_step step = {0};

	if (!claim)
		return step;
	if (claim->index <= c->delivered)
		claim->is_behind = false;
	if (claim->renew_ms && !claim->is_recalled) {
		claim->renew_ms = 0;
		report(c, claim, WREP_REPORT_KEEPS);
	}
	if (claim->state == WREP_CLAIM_GRANTED && claim->index <= c->delivered && !claim->doubts)
		enter(c, claim, WREP_CLAIM_HELD);
	if (claim->state == WREP_CLAIM_GRANTED) {
		/* A node that lags keeps no other node from writing. */
		if (!c->may_hold ||
		    (claim->is_recalled && claim->granted_ms + c->timeout_ms <= c->now_ms))
			enter(c, claim, WREP_CLAIM_NONE);
		else if (claim->is_recalled)
			step.again_ms = BEHIND_MS;
	} else if (claim->state == WREP_CLAIM_HELD &&
		   (must_release(c, claim) || expires_soon(c, claim))) {
		enter(c, claim, WREP_CLAIM_RELEASING);
	} else if (claim->state == WREP_CLAIM_HELD && claim->is_recalled) {
		step.again_ms = turn_keeps_ms(&claim->turn, is_writing, c->now_ms);
		if (!step.again_ms)
			enter(c, claim, WREP_CLAIM_RELEASING);
	} else if (claim->state == WREP_CLAIM_RELEASING && !claim->is_recalled &&
		   !must_release(c, claim)) {
		enter(c, claim, WREP_CLAIM_HELD); /* nobody waits any more */
	}
	step.state = claim->state;
	step.is_hot = c->now_ms < claim->turn.wrote_ms + COMMITTED_MS;
	settle(c, claim);
	return step;
}

void wrep_claims_release(struct wrep_claims *c, uint64_t id)
{
	struct wrep_claim *claim = find(c, id);

	if (claim && claim->state == WREP_CLAIM_RELEASING) {
		enter(c, claim, WREP_CLAIM_NONE);
		settle(c, claim);
	}
}

void wrep_claims_blocked(struct wrep_claims *c, uint64_t id)
{
	struct wrep_claim *claim = find(c, id);

	if (claim)
		claim->blocked_ms = c->now_ms;
}

/* ---- renewals ------------------------------------------------------------------------------------ */

uint64_t wrep_claims_next_unrenewed(struct wrep_claims *c, bool *is_blocked)
{
	while (c->unrenewed_count) {
		struct wrep_claim *claim = find(c, c->unrenewed[0]);

		/* The oldest first: a look at one file can take so long that others are due again. */
		memmove(c->unrenewed, c->unrenewed + 1,
			--c->unrenewed_count * sizeof *c->unrenewed);
		if (!claim)
			continue;
		claim->is_unrenewed = false;
		*is_blocked = c->now_ms < claim->blocked_ms + RENEW_MS;
		if (claim->renew_ms)
			return claim->id;
	}
	return 0;
}

void wrep_claims_renew(struct wrep_claims *c, uint64_t id, uint8_t reason)
{
	struct wrep_claim *claim = find(c, id);

	assert(reason == WREP_REPORT_KEEPS || reason == WREP_REPORT_COMMITS);
	if (claim && claim->renew_ms)
		report(c, claim, reason);
}

struct wrep_claim_status wrep_claims_status(const struct wrep_claims *c, uint64_t id)
{
	const struct wrep_claim *claim = find(c, id);

	if (!claim)
		return (struct wrep_claim_status){0};
	return (struct wrep_claim_status){
		.state = claim->state,
		.is_recalled = claim->is_recalled,
		.is_behind = claim->state == WREP_CLAIM_GRANTED || claim->is_behind,
		.is_holder_silent = claim->is_holder_silent,
		.holder = is_reachable(c) ? claim->holder : 0,
		.waits_ms = claim->state == WREP_CLAIM_HELD
				    ? 0
				    : turn_waits_ms(&claim->turn, c->now_ms),
	};
}

unsigned wrep_claims_longest_wait_ms(const struct wrep_claims *c)
{
	unsigned longest = 0;

	for (const struct wrep_claim *claim = c->by_id; claim; claim = claim->hh.next) {
		const unsigned waits_ms = wrep_claims_status(c, claim->id).waits_ms;

		longest = waits_ms > longest ? waits_ms : longest;
	}
	return longest;
}

unsigned wrep_claims_behind_wait_ms(const struct wrep_claims *c)
{
	unsigned longest = 0;

	for (const struct wrep_claim *claim = c->by_id; claim; claim = claim->hh.next) {
		const struct wrep_claim_status s = wrep_claims_status(c, claim->id);

		if (s.is_behind && s.waits_ms > longest)
			longest = s.waits_ms;
	}
	return longest;
}

void wrep_claims_clear(struct wrep_claims *c)
{
	while (c->by_id)
		remove_claim(c, c->by_id); // NOLINT(clang-analyzer-unix.Malloc): as above
	free(c->changed);
	free(c->unrenewed);
}
