/* See confirmations.h. */
#include "fresh/confirmations.h"

#include <assert.h>
#include <stddef.h>
#include <stdlib.h>
#include "bytes.h"
#include "hash.h"
#include "strict_reads.h"

/* ---- messages ----------------------------------------------------------------------------------- */

enum { AT_KIND, AT_FLAGS, AT_SUBJECT, AT_VERSION = 10, KINDS = 0x20 };

bool wrep_fresh_note_is_ours(const struct rlog_note *bytes)
{
	return bytes->len && bytes->bytes[AT_KIND] >= WREP_FRESH_CONFIRM &&
	       bytes->bytes[AT_KIND] < WREP_FRESH_CONFIRM + KINDS;
}

void wrep_fresh_note_encode(const struct wrep_fresh_note *note, struct rlog_note *out)
{
	out->len = WREP_FRESH_NOTE_BYTES;
	out->bytes[AT_KIND] = (uint8_t)note->kind;
	out->bytes[AT_FLAGS] = note->flags;
	rlog_put64(out->bytes + AT_SUBJECT, note->subject);
	rlog_put64(out->bytes + AT_VERSION, note->version);
}

bool wrep_fresh_note_decode(const struct rlog_note *bytes, struct wrep_fresh_note *out)
{
	if (bytes->len < WREP_FRESH_NOTE_BYTES || !wrep_fresh_note_is_ours(bytes) ||
	    bytes->bytes[AT_KIND] >= WREP_FRESH_END)
		return false;
	*out = (struct wrep_fresh_note){
		.kind = (enum wrep_fresh_kind)bytes->bytes[AT_KIND],
		.flags = bytes->bytes[AT_FLAGS],
		.subject = rlog_get64(bytes->bytes + AT_SUBJECT),
		.version = rlog_get64(bytes->bytes + AT_VERSION),
	};
	return true;
}

/* ---- read leases -------------------------------------------------------------------------------- */

#define WANTS_MS 250U /* longer than the pause between two requests */

static uint64_t later(uint64_t a_ms, uint64_t b_ms)
{
	return a_ms > b_ms ? a_ms : b_ms;
}

/* The node's slot, or a new one. An expired slot is reused last, because its node would then inherit a lease again. NULL: all
 * slots are in use, which takes more nodes than a cluster can have. */
static struct wrep_lessee *lessee_of(struct wrep_lessor *l, uint64_t node, uint64_t now_ms)
{
	struct wrep_lessee *unused = NULL;

	for (struct wrep_lessee *e = l->lessees; e < l->lessees + RLOG_MEMBERS_MAX; e++) {
		if (e->node == node)
			return e;
		if (!e->node || ((!unused || unused->node) && e->wants_until_ms <= now_ms &&
				 later(e->leased_until_ms, e->suspended_until_ms) <= now_ms))
			unused = e;
	}
	if (unused)
		*unused = (struct wrep_lessee){.node = node,
					       .leased_until_ms = l->inherited_until_ms};
	return unused;
}

void wrep_lessor_begin(struct wrep_lessor *l, unsigned lease_ms, uint64_t now_ms)
{
	l->inherited_until_ms = now_ms + lease_ms;
	for (struct wrep_lessee *e = l->lessees; e < l->lessees + RLOG_MEMBERS_MAX; e++)
		e->leased_until_ms = later(e->leased_until_ms, l->inherited_until_ms);
}

bool wrep_lessor_has_expired(struct wrep_lessor *l, uint64_t node, uint64_t now_ms)
{
	const struct wrep_lessee *e = lessee_of(l, node, now_ms);

	return e && e->leased_until_ms <= now_ms;
}

void wrep_lessor_disinherit(struct wrep_lessor *l, uint64_t node, uint64_t now_ms)
{
	struct wrep_lessee *e = lessee_of(l, node, now_ms);

	if (e && e->granted_until_ms < e->leased_until_ms)
		e->leased_until_ms = e->granted_until_ms;
}

bool wrep_lessor_renew(struct wrep_lessor *l, const struct wrep_lease_request *request,
		       uint64_t now_ms)
{
	struct wrep_lessee *e = lessee_of(l, request->node, now_ms);

	if (!e)
		return false;
	if (request->is_new && request->serial != e->serial)
		e->leased_until_ms = 0;
	e->serial = request->serial;
	e->wants_until_ms = request->wants_none ? 0 : now_ms + WANTS_MS;
	if (request->wants_none || now_ms < e->suspended_until_ms)
		return false;
	e->granted_until_ms = later(e->granted_until_ms, now_ms + request->lease_ms);
	e->leased_until_ms = later(e->leased_until_ms, now_ms + request->lease_ms);
	return true;
}

bool wrep_lessor_is_out(struct wrep_lessor *l, uint64_t node, uint64_t now_ms)
{
	const struct wrep_lessee *e = lessee_of(l, node, now_ms);

	return e && later(e->leased_until_ms, e->wants_until_ms) <= now_ms;
}

bool wrep_lessor_suspend(struct wrep_lessor *l, uint64_t node, bool is_gone, uint64_t now_ms)
{
	struct wrep_lessee *e = lessee_of(l, node, now_ms);

	if (!e)
		return false;
	e->suspended_until_ms = now_ms + WREP_SUSPENSION_MS;
	if (is_gone && e->leased_until_ms > now_ms + WREP_CACHE_MS)
		e->leased_until_ms = now_ms + WREP_CACHE_MS;
	return e->leased_until_ms <= now_ms;
}

/* ---- confirmations ------------------------------------------------------------------------------ */

#define FORGET_MS 2000U			   /* a subject of which nothing is owed is kept so long */
#define STALL_MS (4U * RLOG_TICK_MS)	   /* without a tick: this node has stood still */
#define LATE_QUESTIONS 32U		   /* repeated in one tick */
#define WAIVER_AGAIN_MS (RLOG_TICK_MS / 2) /* between two requests for a waiver */

struct reader {
	LIST_ENTRY(reader) link;
	uint64_t id;
	bool is_connected; /* as of the last tick */
	bool has_spoken, is_eventual;
	bool is_slow;			   /* this tick has repeated a question */
	unsigned late_count, missed_count; /* of its pending confirmations */
	uint64_t waived_until_ms, waiver_asked_ms;
};

/* What one reader owes of one subject. */
struct pending_confirmation {
	LIST_ENTRY(pending_confirmation) link;
	struct reader *reader;
	uint64_t asked, committed, shown; /* versions */
	uint64_t asked_ms, due_ms;
	bool is_late, is_missed;
	bool is_guess;	/* the node may be no reader at all */
	bool is_locked; /* the reader has said so since its last confirmation */
	/* While it is late: a version whose confirmation would be in time until `due_ms`; 0: none. */
	uint64_t trial;
};

struct subject {
	uint64_t id;
	UT_hash_handle hh;
	LIST_HEAD(, pending_confirmation) pending;
	LIST_HEAD(, wrep_confirmation_wait) waits;
	uint64_t used_ms;
};

struct wrep_confirmations {
	struct wrep_confirmation_effects effects;
	unsigned patience_ms, waiver_limit_ms;
	struct subject *subjects;
	LIST_HEAD(, reader) readers;
	uint64_t ticked_ms;
	uint64_t waits, timeouts;
};

/* ---- the tables ------------------------------------------------------------------------------------ */

static void *must(void *p)
{
	if (!p)
		abort();
	return p;
}

static struct reader *reader_of(struct wrep_confirmations *c, uint64_t id)
{
	struct reader *r;

	LIST_FOREACH(r, &c->readers, link)
		if (r->id == id)
			return r;
	r = must(calloc(1, sizeof *r));
	r->id = id;
	LIST_INSERT_HEAD(&c->readers, r, link);
	return r;
}

static struct subject *find_subject(const struct wrep_confirmations *c, uint64_t id)
{
	struct subject *s;

	HASH_FIND(hh, c->subjects, &id, sizeof id, s);
	return s;
}

static struct subject *subject_of(struct wrep_confirmations *c, uint64_t id)
{
	struct subject *s = find_subject(c, id);

	if (s)
		return s;
	s = must(calloc(1, sizeof *s));
	s->id = id;
	HASH_ADD(hh, c->subjects, id, sizeof s->id, s);
	must(s->hh.tbl);
	return s;
}

static struct pending_confirmation *find_pending(const struct subject *s, const struct reader *r)
{
	struct pending_confirmation *p;

	LIST_FOREACH(p, &s->pending, link)
		if (p->reader == r)
			break;
	return p;
}

static struct pending_confirmation *pending_of(struct subject *s, struct reader *r)
{
	struct pending_confirmation *p = find_pending(s, r);

	if (p)
		return p;
	p = must(calloc(1, sizeof *p));
	p->reader = r;
	LIST_INSERT_HEAD(&s->pending, p, link);
	return p;
}

static void forget_subject(struct wrep_confirmations *c, struct subject *s)
{
	assert(LIST_EMPTY(&s->waits));
	for (struct pending_confirmation *p = LIST_FIRST(&s->pending), *next; p; p = next) {
		next = LIST_NEXT(p, link);
		free(p);
	}
	HASH_DELETE(hh, c->subjects, s);
	free(s);
}

/* ---- one pending confirmation ------------------------------------------------------------------ */

static bool is_owed(const struct pending_confirmation *p)
{
	return p->shown < p->committed;
}

static void set_late(struct wrep_confirmations *c, struct pending_confirmation *p, bool is_late)
{
	struct reader *r = p->reader;

	assert(!p->is_missed || p->is_late);
	assert(r->missed_count <= r->late_count && r->late_count >= p->is_late);
	assert(!is_late || is_owed(p));
	if (p->is_late == is_late)
		return;
	p->is_late = is_late;
	p->trial = 0;
	if (is_late ? r->late_count++ == 0 : --r->late_count == 0)
		c->effects.changed(c->effects.ctx, r->id, is_late);
	r->missed_count -= p->is_missed;
	p->is_missed = false;
}

static void miss(struct wrep_confirmations *c, struct pending_confirmation *p)
{
	set_late(c, p, true);
	p->reader->missed_count += !p->is_missed;
	p->is_missed = true;
}

static void send_question(struct wrep_confirmations *c, uint64_t subject,
			  const struct pending_confirmation *p, uint64_t version, unsigned flags)
{
	const struct wrep_fresh_note note = {
		.kind = WREP_FRESH_CONFIRM,
		.flags = (uint8_t)flags,
		.subject = subject,
		.version = version,
	};

	c->effects.send(c->effects.ctx, p->reader->id, &note);
}

static void ask_for_waiver(struct wrep_confirmations *c, struct reader *r, uint64_t now_ms)
{
	if ((r->late_count || r->is_slow) && now_ms - r->waiver_asked_ms >= WAIVER_AGAIN_MS) {
		r->waiver_asked_ms = now_ms;
		c->effects.ask_for_waiver(c->effects.ctx, r->id, r->late_count);
	}
	r->is_slow = false;
}

static void cancel_pending(struct wrep_confirmations *c, struct pending_confirmation *p)
{
	set_late(c, p, false);
	LIST_REMOVE(p, link);
	free(p);
}

enum lack { LACKS_NOTHING, LACKS_WAIVER, LACKS_CONFIRMATION };

static enum lack lack_of(const struct wrep_confirmations *c, const struct subject *s,
			 uint64_t version, uint64_t now_ms)
{
	enum lack lack = LACKS_NOTHING;
	const struct pending_confirmation *p;

	LIST_FOREACH(p, &s->pending, link) {
		// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): it does not follow LIST_REMOVE
		if (p->committed < version || p->shown >= version ||
		    now_ms < p->reader->waived_until_ms)
			continue;
		if (!p->is_late)
			return LACKS_CONFIRMATION;
		lack = LACKS_WAIVER;
	}
	return lack;
}

static void release(struct wrep_confirmations *c, struct wrep_confirmation_wait *w)
{
	LIST_REMOVE(w, link);
	c->effects.release(c->effects.ctx, w);
}

/* Releases the waits that lack nothing, or have lacked a waiver too long. `passed_ms`: since the last tick, if this is one. */
static void release_waits(struct wrep_confirmations *c, struct subject *s, uint64_t now_ms,
			  unsigned passed_ms)
{
	for (struct wrep_confirmation_wait *w = LIST_FIRST(&s->waits), *next; w; w = next) {
		const enum lack lack = lack_of(c, s, w->version, now_ms);

		next = LIST_NEXT(w, link);
		if (lack == LACKS_WAIVER)
			w->unwaived_ms += passed_ms;
		if (lack == LACKS_WAIVER && w->unwaived_ms >= c->waiver_limit_ms) {
			c->effects.abandoned(c->effects.ctx);
			w->is_abandoned = true;
			release(c, w);
		} else if (lack == LACKS_NOTHING) {
			release(c, w);
		}
	}
}

/* ---- waivers --------------------------------------------------------------------------------------- */

void wrep_confirmations_waived(struct wrep_confirmations *c, uint64_t node, uint64_t until_ms,
			       uint64_t now_ms)
{
	struct reader *r = reader_of(c, node);
	const bool is_news = r->waived_until_ms <= now_ms;

	r->waived_until_ms = until_ms;
	for (struct subject *s = c->subjects; s && is_news; s = s->hh.next)
		release_waits(c, s, now_ms, 0);
}

void wrep_confirmations_forget_waivers(struct wrep_confirmations *c)
{
	struct reader *r;

	LIST_FOREACH(r, &c->readers, link)
		r->waived_until_ms = r->waiver_asked_ms = 0;
}

/* ---- a change -------------------------------------------------------------------------------------- */

void wrep_confirmations_ask(struct wrep_confirmations *c, const struct wrep_notice *notice,
			    uint64_t now_ms)
{
	struct subject *s = subject_of(c, notice->subject);

	s->used_ms = now_ms;
	for (unsigned i = 0; i < notice->count; i++) {
		struct pending_confirmation *p = pending_of(s, reader_of(c, notice->readers[i].id));

		if (!notice->readers[i].connected || p->shown >= notice->version)
			continue;
		p->asked = notice->version;
		send_question(c, s->id, p, notice->version, 0);
	}
}

static void owe(struct wrep_confirmations *c, struct pending_confirmation *p, uint64_t version,
		bool is_connected, uint64_t now_ms)
{
	assert(p->shown < version);
	if (!is_owed(p)) {
		p->asked_ms = now_ms;
		p->due_ms = now_ms + c->patience_ms;
	}
	if (p->committed < version)
		p->committed = version;
	if (!is_connected)
		miss(c, p);
	else if (p->reader->missed_count)
		set_late(c, p, true);
	if (p->is_late && (!p->trial || now_ms > p->due_ms)) {
		p->trial = version;
		p->due_ms = now_ms + c->patience_ms;
	}
}

/* Do writers wait for this reader? Not for a silent standby: a joining node cannot answer before it knows the members. */
static bool is_awaited(const struct reader *r, const struct rlog_contact *contact)
{
	return !r->is_eventual && (r->has_spoken || contact->role == RLOG_VOTER);
}

bool wrep_confirmations_await(struct wrep_confirmations *c, const struct wrep_notice *notice,
			      struct wrep_confirmation_wait *wait, uint64_t now_ms)
{
	struct subject *s = subject_of(c, notice->subject);

	assert(notice->count <= RLOG_MEMBERS_MAX);
	s->used_ms = now_ms;
	for (unsigned i = 0; i < notice->count; i++) {
		const struct rlog_contact *contact = &notice->readers[i];
		struct pending_confirmation *p = pending_of(s, reader_of(c, contact->id));

		if (p->shown >= notice->version)
			continue;
		/* A node that is not awaited is still asked, and its answer changes that. */
		p->is_guess = notice->is_guess && (p->is_guess || !is_owed(p));
		if (is_awaited(p->reader, contact))
			owe(c, p, notice->version, contact->connected, now_ms);
		else if (!p->reader->is_eventual)
			owe(c, p, notice->version, false, now_ms);
		ask_for_waiver(c, p->reader, now_ms);
		if (contact->connected && p->asked < notice->version) {
			p->asked = notice->version;
			send_question(c, s->id, p, notice->version, WREP_CONFIRM_COMMITTED);
		}
	}
	if (lack_of(c, s, notice->version, now_ms) == LACKS_NOTHING)
		return false;
	*wait = (struct wrep_confirmation_wait){.version = notice->version};
	LIST_INSERT_HEAD(&s->waits, wait, link);
	c->waits++;
	return true;
}

/* ---- answers --------------------------------------------------------------------------------------- */

static void confirmed(struct wrep_confirmations *c, struct pending_confirmation *p,
		      uint64_t version, uint64_t now_ms)
{
	if (version <= p->shown)
		return;
	p->shown = version;
	p->is_locked = false;
	if (!is_owed(p) || (p->trial && version >= p->trial && now_ms <= p->due_ms))
		set_late(c, p, false);
	if (!p->is_late)
		p->due_ms = now_ms + c->patience_ms;
}

static void cancel_all_pending(struct wrep_confirmations *c, const struct reader *r,
			       uint64_t now_ms)
{
	for (struct subject *s = c->subjects; s; s = s->hh.next) {
		struct pending_confirmation *p = find_pending(s, r);

		if (!p)
			continue;
		cancel_pending(c, p);
		release_waits(c, s, now_ms, 0);
	}
}

void wrep_confirmations_heard(struct wrep_confirmations *c, uint64_t node,
			      const struct wrep_fresh_note *note, uint64_t now_ms)
{
	struct reader *r = reader_of(c, node);
	struct subject *s = find_subject(c, note->subject);
	struct pending_confirmation *p = s ? find_pending(s, r) : NULL;
	const bool was_eventual = r->is_eventual;

	r->has_spoken = true;
	r->is_eventual = note->kind == WREP_FRESH_EVENTUAL;
	if (r->is_eventual && !was_eventual) {
		cancel_all_pending(c, r, now_ms);
	} else if (p && note->kind == WREP_FRESH_SHOWN) {
		confirmed(c, p, note->version, now_ms);
		release_waits(c, s, now_ms, 0);
	} else if (p && note->kind == WREP_FRESH_ASK_AGAIN) {
		p->asked = p->committed;
		if (is_owed(p))
			send_question(c, s->id, p, p->committed, WREP_CONFIRM_COMMITTED);
	} else if (p && note->kind == WREP_FRESH_LOCKED) {
		p->is_locked = true;
	} else if (p && note->kind == WREP_FRESH_PROGRESS && !p->is_late) {
		p->due_ms = now_ms + c->patience_ms;
	}
}

/* ---- time ------------------------------------------------------------------------------------------ */

struct tick {
	uint64_t now_ms;
	uint64_t stalled_ms; /* for so long no answer could be read, so that time does not count */
	unsigned late_questions;
};

static void update_readers(struct wrep_confirmations *c, const struct rlog_contact *members,
			   unsigned count, uint64_t now_ms)
{
	for (struct reader *r = LIST_FIRST(&c->readers), *next; r; r = next) {
		bool is_member = false;

		next = LIST_NEXT(r, link);
		r->is_connected = false;
		for (unsigned i = 0; i < count; i++) {
			is_member |= members[i].id == r->id;
			r->is_connected |= members[i].id == r->id && members[i].connected;
		}
		if (!r->is_connected) /* it may come back with another option */
			r->is_eventual = false;
		if (!is_member) {
			cancel_all_pending(c, r, now_ms);
			assert(!r->late_count);
			LIST_REMOVE(r, link);
			free(r);
		}
	}
}

static void tick_pending(struct wrep_confirmations *c, const struct subject *s,
			 struct pending_confirmation *p, struct tick *t)
{
	struct reader *r = p->reader;

	assert(is_owed(p));
	p->due_ms += t->stalled_ms;
	if (!r->is_connected) {
		miss(c, p);
		p->asked_ms = 0; /* it is asked as soon as it is back */
		return;
	}
	if (!p->is_late && t->now_ms >= p->due_ms) {
		c->timeouts++;
		if (p->is_locked)
			set_late(c, p, true);
		else
			miss(c, p);
		p->asked_ms = 0; /* it learns that it is late */
	}
	if (p->asked_ms && t->now_ms - p->asked_ms < (p->is_late ? WREP_CONFIRM_LATE_AGAIN_MS
								 : WREP_CONFIRM_AGAIN_MS))
		return;
	if (p->is_late && t->late_questions++ >= LATE_QUESTIONS)
		return;
	p->asked_ms = t->now_ms;
	r->is_slow = true;
	send_question(c, s->id, p, p->committed, WREP_CONFIRM_COMMITTED | WREP_CONFIRM_REPEATED);
}

/* Can the pending confirmation be dropped? Yes after a wrong guess. Also if its node is suspended and has another one, because
 * it catches up with everything by itself, and one is enough to remember that it is away. */
static bool is_void(const struct wrep_confirmations *c, const struct subject *s,
		    const struct pending_confirmation *p, uint64_t now_ms)
{
	const struct reader *r = p->reader;

	if (p->is_guess && !c->effects.may_read(c->effects.ctx, s->id, r->id))
		return true;
	return !r->is_connected && now_ms < r->waived_until_ms && r->missed_count > p->is_missed;
}

bool wrep_confirmations_are_idle(const struct wrep_confirmations *c)
{
	return !c->subjects;
}

void wrep_confirmations_tick(struct wrep_confirmations *c, const struct rlog_contact *members,
			     unsigned count, uint64_t now_ms)
{
	const uint64_t gap_ms = c->ticked_ms ? now_ms - c->ticked_ms : 0;
	struct tick t = {.now_ms = now_ms, .stalled_ms = gap_ms > STALL_MS ? gap_ms : 0};
	struct reader *r;

	c->ticked_ms = now_ms;
	update_readers(c, members, count, now_ms);
	for (struct subject *s = c->subjects, *next; s; s = next) {
		bool owes = false;

		next = s->hh.next;
		for (struct pending_confirmation *p = LIST_FIRST(&s->pending), *after; p;
		     p = after) {
			after = LIST_NEXT(p, link);
			if (is_owed(p) && is_void(c, s, p, now_ms)) {
				cancel_pending(c, p);
			} else if (is_owed(p)) {
				tick_pending(c, s, p, &t);
				owes = true;
			}
		}
		release_waits(c, s, now_ms, (unsigned)(gap_ms - t.stalled_ms));
		if (!owes && now_ms - s->used_ms >= FORGET_MS)
			forget_subject(c, s);
	}
	LIST_FOREACH(r, &c->readers, link)
		// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): it does not follow LIST_REMOVE
		ask_for_waiver(c, r, now_ms);
}

/* ---- beginning and end ----------------------------------------------------------------------------- */

struct wrep_confirmations *wrep_confirmations_new(unsigned patience_ms, unsigned waiver_limit_ms,
						  const struct wrep_confirmation_effects *effects)
{
	struct wrep_confirmations *c = calloc(1, sizeof *c);

	if (c) {
		c->effects = *effects;
		c->patience_ms = patience_ms;
		c->waiver_limit_ms = waiver_limit_ms;
	}
	return c;
}

void wrep_confirmations_set_waiver_limit(struct wrep_confirmations *c, unsigned waiver_limit_ms)
{
	c->waiver_limit_ms = waiver_limit_ms;
}

void wrep_confirmations_free(struct wrep_confirmations *c)
{
	if (!c)
		return;
	for (struct subject *s = c->subjects, *next; s; s = next) {
		next = s->hh.next;
		while (!LIST_EMPTY(&s->waits))
			release(c, LIST_FIRST(&s->waits));
		forget_subject(c, s);
	}
	for (struct reader *r = LIST_FIRST(&c->readers), *next; r; r = next) {
		next = LIST_NEXT(r, link);
		free(r);
	}
	free(c);
}

void wrep_confirmations_count(const struct wrep_confirmations *c,
			      struct wrep_confirmation_counts *out)
{
	const struct reader *r;

	*out = (struct wrep_confirmation_counts){.waits = c->waits, .timeouts = c->timeouts};
	LIST_FOREACH(r, &c->readers, link)
		if (r->late_count && out->late_count < RLOG_MEMBERS_MAX)
			out->late[out->late_count++] = r->id;
}
