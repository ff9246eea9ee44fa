/* See leader.h. */
#include "placement/leader.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>
#include "placement/backoff.h"

#define AVOID_MS 10000
#define CLAIM_TURN_MS 5000 /* a shorter turn says nothing about a member's claim */
#define LEASE_MAX_MS 60000
#define TIEBREAKER_MS 1000 /* for raftlog to find a server that is not drained */

#define EACH_OTHER(c, v)                                                                        \
	for (const struct fsd_candidate *c = (v)->others; (c) < (v)->others + (v)->other_count; \
	     (c)++)

/* The other member with this ID, or one that is all zeros. */
static struct fsd_candidate other(const struct fsd_placement_view *v, uint64_t id)
{
	EACH_OTHER(c, v)
		if (c->id == id)
			return *c;
	return (struct fsd_candidate){0};
}

/* Keeps `*since_ms` at the time from which a state `holds`, or at 0. Returns whether the state has held for `ms`. */
static bool has_lasted(uint64_t *since_ms, bool holds, uint64_t ms, uint64_t now_ms)
{
	if (!holds || !*since_ms)
		*since_ms = holds ? now_ms : 0;
	return holds && now_ms >= *since_ms + ms;
}

bool fsd_placement_needs_claim(const struct fsd_placement_view *v)
{
	const struct fsd_application_report *own = &v->self.report;

	EACH_OTHER(c, v)
		if (c->has_clients)
			return false;
	return v->self.is_leader && v->claim != FSD_CLAIM_NONE && !v->is_url_down &&
	       !v->self.is_incomplete && own->partial != FSD_PARTIAL_UNSERVED &&
	       (own->state == FSD_APP_RUNNING || own->state == FSD_APP_STARTING);
}

static bool would_lose_clients(const struct fsd_placement_view *v)
{
	return (v->claim != FSD_CLAIM_WORKS || v->is_claim_doubted) && fsd_placement_needs_claim(v);
}

/* Do the clients wait at `c`, and could it serve them? An earlier failure there counts only until its rest has ended. */
static bool is_awaited(const struct fsd_candidate *c)
{
	return c->has_clients && c->report.failover && fsd_rank_of(c) <= FSD_RANK_GAVE_UP;
}

static void observe_turns(struct fsd_placement *p, const struct fsd_placement_view *v,
			  uint64_t now_ms)
{
	struct fsd_past_turn turns[RLOG_MEMBERS_MAX] = {0};

	EACH_OTHER(c, v) {
		struct fsd_past_turn *t = &turns[c - v->others];

		t->id = c->id;
		for (unsigned i = 0; i < RLOG_MEMBERS_MAX; i++)
			if (p->turns[i].id == c->id)
				*t = p->turns[i];
		if (c->report.failover && c->report.yielded_ago_s != UINT32_MAX) {
			t->reported_ms = now_ms;
			t->yielded_ago_s = c->report.yielded_ago_s;
		} else if (c->is_leader && c->report.state == FSD_APP_RUNNING) {
			t->reported_ms = 0;
		}
		if (c->is_leader && v->claim != FSD_CLAIM_NONE)
			t->unclaimed_ms = v->claim == FSD_CLAIM_WORKS ? 0 : now_ms;
		if (v->claim == FSD_CLAIM_WORKS)
			t->unclaimed_since_ms = 0;
		else if (t->unclaimed_ms == now_ms && !t->unclaimed_since_ms)
			t->unclaimed_since_ms = now_ms;
	}
	memcpy(p->turns, turns, sizeof(turns));
}

/* Returns the view by which a leader that gives up chooses. A turn in which a member's claim has not succeeded counts as one that it gave
 * up, because the application would only come back from there. While only a part fails, a turn also outlasts a reboot. */
static struct fsd_placement_view with_past_turns(const struct fsd_placement *p,
						 const struct fsd_placement_view *v,
						 uint64_t now_ms)
{
	struct fsd_placement_view all = *v;

	for (unsigned i = 0; i < v->other_count && v->self.report.failover == FSD_FAILOVER_YIELDS;
	     i++) {
		const struct fsd_past_turn *t = &p->turns[i];
		uint32_t *ago_s = &all.others[i].report.yielded_ago_s;

		if (t->reported_ms && v->self.report.partial)
			*ago_s = MIN(*ago_s, t->yielded_ago_s + (now_ms - t->reported_ms) / 1000);
		if (t->unclaimed_ms)
			*ago_s = MIN(*ago_s, (now_ms - t->unclaimed_ms) / 1000);
	}
	return all;
}

static void observe(struct fsd_placement *p, const struct fsd_placement_view *v, uint64_t now_ms)
{
	bool runs = v->self.is_leader && v->self.report.state == FSD_APP_RUNNING &&
		    !v->self.report.partial;
	uint32_t failures = v->self.report.failures;

	EACH_OTHER(c, v) {
		runs |= c->is_leader && c->report.state == FSD_APP_RUNNING;
		failures = c->is_leader ? c->report.failures : failures;
	}
	observe_turns(p, v, now_ms);
	has_lasted(&p->running_since_ms, runs, 0, now_ms);
	/* A follower learns of a failing part only by the leader's count. */
	if (failures != p->failures)
		p->steady_since_ms = 0;
	p->failures = failures;
	if (has_lasted(&p->steady_since_ms, runs, FSD_CALM_MS, now_ms))
		p->calm_ms = now_ms;
	/* `drain` makes the first handover itself. */
	p->has_followed = v->self.report.is_drained && (p->has_followed || !v->self.is_leader);
	if (now_ms >= p->tour.until_ms && (!v->handed_by || p->tour.home == v->self.id))
		p->tour.home = 0;
}

/* Why leadership has to stay here, or FSD_STAY_CONTENT if it may leave. */
static enum fsd_placement_reason why_stay(const struct fsd_placement *p,
					  const struct fsd_placement_view *v, uint64_t now_ms)
{
	if (!v->self.is_leader)
		return FSD_STAY_FOLLOWER;
	if (v->self.is_tiebreaker)
		return FSD_STAY_CONTENT;
	if (v->is_in_maintenance || (v->self.report.operator_stop == FSD_OPERATOR_STOP_YES &&
				     v->self.report.failover != FSD_FAILOVER_YIELDS))
		return FSD_STAY_BANNED;
	if (now_ms < MAX(p->pinned_until_ms, p->tour.until_ms))
		return FSD_STAY_HELD;
	return would_lose_clients(v) ? FSD_STAY_WITH_CLIENTS : FSD_STAY_CONTENT;
}

/* Is `c` worth the move of an application of which only a part fails? If the health check passes, each member that is ready gets
 * one turn. If clients get no answer, earlier turns do not count. If neither is known, the failing part may be the one that
 * serves, so turns go on, with the longest rest between two of them. */
static bool may_try_part(const struct fsd_placement_view *v, const struct fsd_candidate *c,
			 uint32_t trouble_s)
{
	const bool is_first_turn = c->report.yielded_ago_s >= trouble_s;
	bool have_rested = true;

	if (v->self.report.partial == FSD_PARTIAL_HEALTHY)
		return is_first_turn && fsd_rank_of(c) <= FSD_RANK_GAVE_UP &&
		       !fsd_rank_has_doubts(c) && c->report.hindrance != FSD_HINDRANCE_UNPROVEN;
	/* A leader counts as unserved only after it has served, so these moves cannot circle quickly. */
	if (v->self.report.partial == FSD_PARTIAL_UNSERVED)
		return fsd_rank_of(c) < FSD_RANK_RESTING &&
		       c->report.yielded_ago_s >= fsd_backoff_rest_ms(1) / 1000;
	EACH_OTHER(o, v)
		have_rested &=
			!o->report.failover ||
			o->report.yielded_ago_s >= fsd_backoff_rest_ms(FSD_APP_TURNS_MAX) / 1000;
	/* A standby that has just started may be about to report that the URL answers. */
	return fsd_rank_of(c) < FSD_RANK_RESTING &&
	       (is_first_turn || (have_rested && c->report.hindrance != FSD_HINDRANCE_UNPROVEN));
}

/* May `c` try to claim the clients? Each member gets one turn until a claim works. After that the application stays, so that an
 * operator can move the address to it by hand. */
static bool may_try_claim(const struct fsd_placement *p, const struct fsd_placement_view *v,
			  const struct fsd_candidate *c)
{
	const struct fsd_past_turn *t = &p->turns[c - v->others];

	return !v->self.has_clients && c->report.failover && fsd_rank_of(c) <= FSD_RANK_GAVE_UP &&
	       (!t->unclaimed_since_ms || t->unclaimed_ms < t->unclaimed_since_ms + CLAIM_TURN_MS);
}

/* Does `reason` hold on this leader, and would a handover to `c` help? */
static bool helps(const struct fsd_placement *p, const struct fsd_placement_view *v,
		  enum fsd_placement_reason reason, const struct fsd_candidate *c,
		  uint32_t trouble_s)
{
	const struct fsd_application_report *own = &v->self.report, *its = &c->report;
	const bool has_turn = its->failover && fsd_rank_of(c) <= FSD_RANK_RESTING;
	const bool claim_fails =
		v->claim == FSD_CLAIM_FAILS || (v->claim == FSD_CLAIM_NONE && p->leaves_for_claim);

	if (v->self.is_tiebreaker)
		return reason == FSD_LEAVE_TIEBREAKER;
	switch (reason) {
	case FSD_LEAVE_NO_CLIENTS:
		return claim_fails && is_awaited(c);
	case FSD_LEAVE_NO_CLAIM:
		return claim_fails && may_try_claim(p, v, c);
	case FSD_LEAVE_FAILING:
		return own->failover == FSD_FAILOVER_YIELDS && has_turn &&
		       (own->partial ? may_try_part(v, c, trouble_s)
				     : fsd_rank_precedes(c, &v->self, trouble_s));
	case FSD_LEAVE_NO_RUN:
		return !own->failover &&
		       (own->state == FSD_APP_RUNNING ? fsd_rank_is_sound(c) : has_turn);
	case FSD_LEAVE_NO_ADDRESS:
		if (!v->self.is_incomplete || !c->has_address || c->is_incomplete)
			return false;
		/* The address also moves in a cluster without --failover-after, or without any `run`. */
		return has_turn ||
		       (!own->failover && !its->failover && !its->is_drained && !c->is_unfit &&
			its->state != FSD_APP_FAILED &&
			(its->state != FSD_APP_STOPPED || own->state == FSD_APP_STOPPED));
	case FSD_LEAVE_DRAINED:
		return p->has_followed && own->failover && fsd_rank_is_sound(c);
	case FSD_LEAVE_DOUBTFUL: /* a server's transfer may have been an operator's choice */
		return fsd_rank_has_doubts(&v->self) && fsd_rank_is_sound(c) &&
		       (!v->handed_by || other(v, v->handed_by).is_tiebreaker);
	case FSD_LEAVE_TOUR_DIED:
		return c->id == p->tour.home && fsd_rank_is_sound(c);
	default:
		return false;
	}
}

static bool is_avoided(const struct fsd_placement *p, uint64_t id, uint64_t now_ms)
{
	for (unsigned i = 0; i < MIN(p->avoided_count, RLOG_MEMBERS_MAX); i++)
		if (p->avoided[i].id == id && now_ms < p->avoided[i].until_ms)
			return true;
	return false;
}

/* The first reason to leave that a member helps with, and the one among those members whose turn comes first. */
static struct fsd_placement_action choose(const struct fsd_placement *p,
					  const struct fsd_placement_view *v, uint64_t now_ms)
{
	const uint32_t trouble_s =
		p->calm_ms ? (uint32_t)((now_ms - p->calm_ms + FSD_CALM_MS) / 1000) : UINT32_MAX;
	const struct fsd_placement_view all = with_past_turns(p, v, now_ms);
	const struct fsd_candidate *best = NULL;

	for (enum fsd_placement_reason r = FSD_LEAVE_TIEBREAKER; r <= FSD_LEAVE_TOUR_DIED; r++) {
		/* A move for an address is no turn. Past turns would put a drained member before a ready one. */
		const struct fsd_placement_view *by = r == FSD_LEAVE_NO_ADDRESS ? v : &all;

		EACH_OTHER(c, by)
			if (helps(p, by, r, c, trouble_s) && fsd_rank_can_lead(c) &&
			    !is_avoided(p, c->id, now_ms) &&
			    (!best || fsd_rank_precedes(c, best, trouble_s)))
				best = c;
		if (best)
			return (struct fsd_placement_action){.reason = r, .to = best->id};
	}
	return (struct fsd_placement_action){.reason = FSD_STAY_CONTENT};
}

struct fsd_placement_action fsd_placement_step(struct fsd_placement *p,
					       const struct fsd_placement_view *v, uint64_t now_ms)
{
	const struct fsd_application_report *own = &v->self.report;
	const bool has_instance = own->state != FSD_APP_STANDBY && own->state != FSD_APP_FAILED;
	const uint64_t wait_ms = v->self.is_tiebreaker ? TIEBREAKER_MS : FSD_APP_ABSENT_MS;
	struct fsd_placement_action a = {.reason = why_stay(p, v, now_ms)};
	const bool is_only_pinned = a.reason == FSD_STAY_HELD && now_ms >= p->tour.until_ms;
	bool waits;

	observe(p, v, now_ms);
	if (a.reason == FSD_STAY_CONTENT || is_only_pinned) {
		const struct fsd_placement_action chosen = choose(p, v, now_ms);

		/* The pin of `transfer --keep` does not keep the application from its clients. */
		if (!is_only_pinned || chosen.reason == FSD_LEAVE_NO_CLIENTS)
			a = chosen;
	}
	waits = a.reason == FSD_LEAVE_TIEBREAKER || a.reason == FSD_LEAVE_NO_RUN;
	if (!has_lasted(&p->absent_since_ms, waits, wait_ms, now_ms) && waits)
		a.to = 0;
	p->leaves_for_claim = a.reason == FSD_LEAVE_NO_CLIENTS || a.reason == FSD_LEAVE_NO_CLAIM;
	if (!a.to)
		p->stopping_since_ms = 0;
	a.is_forced = p->stopping_since_ms && now_ms >= p->stopping_since_ms + FSD_MOVE_PATIENCE_MS;
	a.holds_drain = p->has_followed && v->self.is_leader && own->failover &&
			!v->self.is_tiebreaker &&
			(!v->is_in_maintenance || has_instance || now_ms < p->pinned_until_ms);
	return a;
}

bool fsd_placement_moved(struct fsd_placement *p, uint64_t to, int result, uint64_t now_ms)
{
	const unsigned slot = p->avoided_count % RLOG_MEMBERS_MAX;

	if (has_lasted(&p->stopping_since_ms, result == -EINPROGRESS, 0, now_ms) || !result ||
	    result == -EALREADY)
		return false;
	p->avoided[slot].id = to;
	p->avoided[slot].until_ms = now_ms + AVOID_MS;
	p->avoided_count++;
	return true;
}

bool fsd_placement_lease(struct fsd_placement *p, uint64_t tour, uint64_t leader, uint64_t lasts_ms,
			 uint64_t now_ms)
{
	if (tour != p->tour.id && now_ms < p->tour.until_ms)
		return false;
	if (tour != p->tour.id || !lasts_ms)
		p->tour.home = lasts_ms ? leader : 0;
	p->tour.id = tour;
	p->tour.until_ms = now_ms + MIN(lasts_ms, LEASE_MAX_MS);
	return true;
}

bool fsd_placement_suits(const struct fsd_placement_view *v, uint64_t id)
{
	struct fsd_candidate it = other(v, id);
	bool fails_over = v->self.report.failover, has_equal = false;

	if (v->is_in_maintenance)
		return true;
	EACH_OTHER(c, v) {
		fails_over |= c->report.failover;
		has_equal |= fsd_rank_is_sound(c) && !c->is_different;
	}
	if ((it.is_different && has_equal) || would_lose_clients(v))
		return false;
	/* Raftlog has newer knowledge of these than the view. */
	it.is_voter = it.is_connected = true;
	it.cannot_serve = it.is_leader = false;
	return fails_over ? fsd_rank_is_sound(&it)
			  : !it.is_unfit && !it.is_incomplete && !fsd_rank_has_doubts(&it);
}

const struct fsd_candidate *fsd_placement_standby(const struct fsd_placement_view *v)
{
	const struct fsd_candidate *best = NULL;

	EACH_OTHER(c, v) {
		if (!fsd_rank_takes_planned_move(c))
			continue;
		if (v->claim != FSD_CLAIM_NONE && is_awaited(c))
			return c;
		if (!best || fsd_rank_precedes(c, best, 0) ||
		    (fsd_rank_is_sound(c) && !fsd_rank_is_sound(best)))
			best = c;
	}
	return best;
}
