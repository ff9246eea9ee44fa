/* See watches.h. */
#include "fresh/watches.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include <xxhash.h>

#define RECALLS_MAX 256U /* a further one is dropped, and repeated by its sender */

static_assert(WREP_FRESH_NOTE_BYTES + sizeof(struct wrep_watch_set) <= RLOG_NOTE_MAX,
	      "a WATCH fits into a note");

enum state { OFF, WANTED, ASKED, HELD, LEAVING, STATES };

struct slot {
	uint64_t changed_ms : 48; /* by another node; 0: never */
	uint64_t looks : 8;	  /* since it is OFF and quiet */
	uint64_t state : 8;
	uint64_t changed_here_ms;
};

struct peer {
	uint64_t id;	   /* 0: the place is free */
	uint64_t answered; /* the last of this node's serials */
	bool is_known;
	struct wrep_watch_set set;
	/* Its last WATCH, and how far the answer has come. */
	enum { ANSWERED, APPLIES, DRAINS } step;
	uint64_t serial, index, first_later_change;
};

struct recall {
	uint64_t node, subject, version;
	bool is_urgent;
};

struct wrep_watches {
	struct wrep_watch_effects effects;
	/* The round that makes the ASKED slots HELD. */
	enum { IDLE, ASKING, SYNCING, APPLYING } round;
	uint64_t serial, index, sent_ms;
	uint64_t gaps, closed_gaps; /* they differ during a round that closes some */
	unsigned quiet_ms;	    /* of the last look */
	bool has_news;		    /* the set or the serial has changed since it was sent */
	struct wrep_watch_set set;
	unsigned counts[STATES];
	unsigned recall_count;
	struct recall recalls[RECALLS_MAX]; /* that the host has yet to complete */
	struct peer peers[RLOG_MEMBERS_MAX];
	struct slot slots[WREP_WATCH_SLOTS];
};

/* ---- messages -------------------------------------------------------------------------------------- */

uint64_t wrep_watch_name(uint64_t dir_id, const char *name)
{
	return 1 + XXH3_64bits_withSeed(name, strlen(name), dir_id) % (WREP_ALL_NAMES - 1);
}

void wrep_watch_note_encode(const struct wrep_fresh_note *note, const struct wrep_watch_set *set,
			    struct rlog_note *out)
{
	wrep_fresh_note_encode(note, out);
	memcpy(out->bytes + out->len, set->bits, sizeof set->bits);
	out->len += sizeof set->bits;
}

bool wrep_watch_note_decode(const struct rlog_note *bytes, struct wrep_watch_set *out)
{
	if (bytes->len < WREP_FRESH_NOTE_BYTES + sizeof out->bits)
		return false;
	memcpy(out->bits, bytes->bytes + WREP_FRESH_NOTE_BYTES, sizeof out->bits);
	return true;
}

static void tell(struct wrep_watches *s, uint64_t node, enum wrep_fresh_kind kind, uint64_t subject,
		 uint64_t version)
{
	const struct wrep_fresh_note note = {.kind = kind, .subject = subject, .version = version};

	s->effects.send(s->effects.ctx, node, &note, kind == WREP_FRESH_WATCH ? &s->set : NULL);
}

/* ---- slots ----------------------------------------------------------------------------------------- */

static void enter(struct wrep_watches *s, unsigned slot, enum state state)
{
	const enum state before = s->slots[slot].state;

	assert(state == (before + 1) % STATES || (state == OFF && before < HELD));
	s->counts[before]--;
	s->counts[state]++;
	s->slots[slot].state = state;
	s->slots[slot].looks = 0;
	if ((before >= ASKED) != (state >= ASKED)) {
		s->set.bits[slot / 8] ^= (uint8_t)(1U << slot % 8);
		s->has_news = true;
	}
}

static void enter_all(struct wrep_watches *s, enum state from, enum state to)
{
	for (unsigned slot = 0; s->counts[from]; slot++)
		if (s->slots[slot].state == from)
			enter(s, slot, to);
}

static bool host_recall(struct wrep_watches *s, unsigned slot, uint64_t name, bool is_urgent)
{
	return s->effects.recall(s->effects.ctx, slot, name, is_urgent);
}

static void finish_leaving(struct wrep_watches *s)
{
	for (unsigned slot = 0, left = s->counts[LEAVING]; left; slot++) {
		if (s->slots[slot].state != LEAVING)
			continue;
		left--;
		if (host_recall(s, slot, WREP_ALL_NAMES, false))
			enter(s, slot, OFF);
	}
}

static bool is_recent(uint64_t then_ms, uint64_t span_ms, uint64_t now_ms)
{
	return then_ms && now_ms - then_ms < span_ms;
}

static bool is_contested(const struct wrep_watches *s, const struct slot *it, uint64_t now_ms)
{
	const uint64_t span_ms = (uint64_t)s->quiet_ms * WREP_WATCH_CONTESTED;

	return is_recent(it->changed_ms, span_ms, now_ms) &&
	       is_recent(it->changed_here_ms, span_ms, now_ms);
}

enum wrep_watch wrep_watches_hold(const struct wrep_watches *s, unsigned slot, uint64_t now_ms)
{
	const struct slot *it = &s->slots[slot];

	if (it->state != HELD)
		return WREP_UNWATCHED;
	return is_contested(s, it, now_ms) ? WREP_WATCHED_UNCACHED : WREP_WATCHED_CACHED;
}

bool wrep_watches_look(struct wrep_watches *s, unsigned slot, unsigned quiet_ms, uint64_t now_ms)
{
	struct slot *it = &s->slots[slot];

	s->quiet_ms = quiet_ms;
	if (it->state != OFF || is_recent(it->changed_ms, quiet_ms, now_ms) ||
	    ++it->looks < WREP_WATCH_LOOKS)
		return false;
	enter(s, slot, WANTED);
	return true;
}

void wrep_watches_end(struct wrep_watches *s, unsigned slot)
{
	const enum state state = s->slots[slot].state;

	if (state != LEAVING)
		enter(s, slot, state == HELD ? LEAVING : OFF);
}

bool wrep_watches_end_all(struct wrep_watches *s)
{
	enter_all(s, WANTED, OFF);
	enter_all(s, ASKED, OFF);
	enter_all(s, HELD, LEAVING);
	finish_leaving(s);
	return !s->counts[LEAVING];
}

/* ---- recalls --------------------------------------------------------------------------------------- */

static void note_change(struct wrep_watches *s, uint64_t subject, uint64_t now_ms)
{
	s->slots[wrep_recall_slot(subject)].changed_ms = now_ms;
	wrep_watches_end(s, wrep_recall_slot(subject));
}

void wrep_watches_changed(struct wrep_watches *s, uint64_t subject, uint64_t now_ms)
{
	note_change(s, subject, now_ms);
	host_recall(s, wrep_recall_slot(subject), wrep_recall_name(subject), true);
}

void wrep_watches_changed_here(struct wrep_watches *s, unsigned slot, uint64_t now_ms)
{
	const bool is_cached = wrep_watches_hold(s, slot, now_ms) == WREP_WATCHED_CACHED;

	s->slots[slot].changed_here_ms = now_ms;
	if (is_cached && is_contested(s, &s->slots[slot], now_ms))
		wrep_watches_end(s, slot);
}

void wrep_watches_recalled(struct wrep_watches *s, uint64_t node,
			   const struct wrep_fresh_note *note, uint64_t now_ms)
{
	struct recall *r = s->recalls;

	note_change(s, note->subject, now_ms);
	while (r < s->recalls + s->recall_count && (r->node != node || r->subject != note->subject))
		r++;
	if (r == s->recalls + RECALLS_MAX)
		return;
	if (r == s->recalls + s->recall_count)
		s->recalls[s->recall_count++] = (struct recall){node, note->subject, 0, false};
	r->version = note->version;
	/* A recall that has to be repeated is urgent: the host may be waiting for a call that waits for the asking node. */
	r->is_urgent |= (note->flags & WREP_CONFIRM_REPEATED) != 0;
}

static void answer_recalls(struct wrep_watches *s)
{
	for (unsigned i = s->recall_count; i-- > 0;) {
		struct recall *r = &s->recalls[i];

		if (!host_recall(s, wrep_recall_slot(r->subject), wrep_recall_name(r->subject),
				 r->is_urgent))
			continue;
		tell(s, r->node, WREP_FRESH_SHOWN, r->subject, r->version);
		*r = s->recalls[--s->recall_count];
	}
}

/* ---- the other members ----------------------------------------------------------------------------- */

/* The index of the peer `id`, or of a free place for 0. RLOG_MEMBERS_MAX: there is none. */
static unsigned place_of(const struct wrep_watches *s, uint64_t id)
{
	unsigned i = 0;

	while (i < RLOG_MEMBERS_MAX && s->peers[i].id != id)
		i++;
	return i;
}

void wrep_watches_greet(struct wrep_watches *s, uint64_t node)
{
	const bool watches = s->counts[ASKED] || s->counts[HELD] || s->counts[LEAVING];
	const struct wrep_fresh_note hello = {.kind = WREP_FRESH_HELLO,
					      .flags = watches ? WREP_HELLO_WATCHES : 0};

	if (watches)
		tell(s, node, WREP_FRESH_WATCH, s->serial, s->index);
	s->effects.send(s->effects.ctx, node, &hello, NULL);
}

void wrep_watches_heard(struct wrep_watches *s, uint64_t node, const struct wrep_fresh_note *note,
			const struct wrep_watch_set *set)
{
	unsigned place = place_of(s, node);
	struct peer *p;

	if (place == RLOG_MEMBERS_MAX)
		place = place_of(s, 0);
	if (place == RLOG_MEMBERS_MAX)
		return;
	p = &s->peers[place];
	p->id = node;
	if (note->kind == WREP_FRESH_WATCHED) {
		p->answered = note->subject;
	} else if (note->kind == WREP_FRESH_WATCH) {
		p->is_known = true;
		p->set = *set;
		if (p->step == ANSWERED || p->serial != note->subject)
			p->step = APPLIES;
		p->serial = note->subject;
		p->index = note->version;
	} else if (!(note->flags & WREP_HELLO_WATCHES)) {
		p->is_known = true;
		p->set = (struct wrep_watch_set){0};
	}
}

bool wrep_watches_concern(const struct wrep_watches *s, uint64_t node, unsigned slot)
{
	const unsigned place = place_of(s, node);

	return place == RLOG_MEMBERS_MAX || !s->peers[place].is_known ||
	       s->peers[place].set.bits[slot / 8] >> slot % 8 & 1;
}

static bool is_live_member(const struct wrep_watch_view *view, uint64_t id)
{
	for (unsigned i = 0; i < view->count; i++)
		if (view->others[i].id == id)
			return !view->others[i].is_gone;
	return false;
}

/* Answers the peer's WATCH when that is due. One that is no live member is forgotten: no change would be recalled from it. */
static void answer_peer(struct wrep_watches *s, struct peer *p, const struct wrep_watch_view *view)
{
	if (!is_live_member(view, p->id)) {
		*p = (struct peer){0};
		return;
	}
	if (p->step == APPLIES && view->applied >= p->index) {
		p->step = DRAINS;
		p->first_later_change = view->next_change;
	}
	if (p->step == DRAINS && view->oldest_change >= p->first_later_change) {
		p->step = ANSWERED;
		tell(s, p->id, WREP_FRESH_WATCHED, p->serial, 0);
	}
}

/* ---- rounds ---------------------------------------------------------------------------------------- */

static bool all_are_connected(const struct wrep_watch_view *view)
{
	for (unsigned i = 0; i < view->count; i++)
		if (!view->others[i].connected)
			return false;
	return true;
}

static bool all_have_answered(const struct wrep_watches *s, const struct wrep_watch_view *view)
{
	for (unsigned i = 0; i < view->count; i++) {
		const unsigned place = place_of(s, view->others[i].id);

		if (place == RLOG_MEMBERS_MAX || s->peers[place].answered != s->serial)
			return false;
	}
	return true;
}

static void send_set(struct wrep_watches *s, const struct wrep_watch_view *view)
{
	s->has_news = false;
	s->sent_ms = view->now_ms;
	for (unsigned i = 0; i < view->count; i++)
		if (view->others[i].connected)
			tell(s, view->others[i].id, WREP_FRESH_WATCH, s->serial, s->index);
}

bool wrep_watches_advance(struct wrep_watches *s, const struct wrep_watch_view *view)
{
	finish_leaving(s);
	for (struct peer *p = s->peers; p < s->peers + RLOG_MEMBERS_MAX; p++)
		if (p->id)
			answer_peer(s, p, view);
	if (s->round == APPLYING && view->applied >= s->index) {
		enter_all(s, ASKED, HELD);
		/* The read index may have brought other members. */
		if (!view->has_changes_in_doubt && all_have_answered(s, view))
			s->closed_gaps = s->gaps;
		s->gaps = s->closed_gaps;
	}
	if (s->round != SYNCING && !s->counts[ASKED] && s->gaps == s->closed_gaps)
		s->round = IDLE;
	if (s->round == IDLE && (s->counts[WANTED] || view->gaps > s->closed_gaps) &&
	    all_are_connected(view)) {
		s->gaps = view->gaps;
		enter_all(s, WANTED, ASKED);
		s->round = ASKING;
		s->serial++;
		s->has_news = true;
		s->index = view->delivered;
	}
	/* Before the answers, so that a writer's next change finds the slot free. */
	if (s->has_news || (s->round == ASKING && view->now_ms - s->sent_ms >= WREP_WATCH_AGAIN_MS))
		send_set(s, view);
	answer_recalls(s);
	if (s->round != ASKING || view->has_changes_in_doubt || !all_have_answered(s, view))
		return false;
	s->round = SYNCING;
	return true;
}

void wrep_watches_synced(struct wrep_watches *s, bool has_read_index, uint64_t delivered)
{
	assert(s->round == SYNCING);
	s->round = APPLYING;
	if (has_read_index) {
		s->index = delivered;
		return;
	}
	enter_all(s, ASKED, OFF);
	s->gaps = s->closed_gaps;
}

uint64_t wrep_watches_closed_gaps(const struct wrep_watches *s)
{
	return s->closed_gaps;
}

/* ---- beginning and end ----------------------------------------------------------------------------- */

struct wrep_watches *wrep_watches_new(uint64_t serial, const struct wrep_watch_effects *effects)
{
	struct wrep_watches *s = calloc(1, sizeof *s);

	if (s) {
		s->effects = *effects;
		s->serial = serial;
		s->counts[OFF] = WREP_WATCH_SLOTS;
	}
	return s;
}

void wrep_watches_free(struct wrep_watches *s)
{
	free(s);
}
