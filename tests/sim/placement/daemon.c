/* The nodes: raftlog's elections and handovers, and the task of fusefs/daemon/app/application.c. See model.h. */
#include <errno.h>
#include "model.h"

#define ELECTION_MS 5000
#define MOVE_LEASE_MS 2000
#define YIELD_MS 3000 /* raftlog's patience with a leader that serves nothing */

bool is_reachable(const struct member *m)
{
	return !m->is_off && !m->is_cut_off;
}

bool has_majority(struct cluster *c)
{
	int surplus = 0;

	EACH_MEMBER(m, c)
		if (!m->is_non_voter)
			surplus += is_reachable(m) ? 1 : -1;
	return surplus > 0;
}

static bool can_take_over(const struct member *m)
{
	return is_reachable(m) && !m->is_non_voter && !m->is_tiebreaker && !m->is_full;
}

void make_leader(struct cluster *c, struct member *m, const struct member *from)
{
	trace(c, m, from ? "takes over" : "is elected");
	c->leader = m;
	c->handed_by = from ? from->id : 0;
	c->leader_since_ms = c->now_ms;
	c->election_ms = m->daemon.moves_until_ms = 0;
}

/* Any voter of the majority can win, whatever its rank. A leader without a majority lasts until then. */
static void elect(struct cluster *c)
{
	struct member *m;

	if (c->leader && c->leader->is_off)
		c->leader = NULL;
	if (c->leader && is_reachable(c->leader) && has_majority(c)) {
		c->election_ms = 0;
		return;
	}
	if (!c->election_ms)
		c->election_ms = c->now_ms + draw(c, ELECTION_MS);
	if (c->now_ms < c->election_ms)
		return;
	c->leader = NULL;
	while (!c->leader && has_majority(c))
		if (is_reachable(m = &c->members[draw(c, c->count)]) && !m->is_non_voter)
			make_leader(c, m, NULL);
}

static void plant_in_peer(const struct cluster *c, struct fsd_candidate *it)
{
	it->cannot_serve |= c->plant == DRAINED_NEVER_TRIES && it->report.is_drained;
	it->is_incomplete |= c->plant == UNFIT_NEVER_TRIES && it->is_unfit;
	if (c->plant == DOUBTS_NOT_SHARED)
		it->is_doubtful = it->has_failed_visit = false;
	if (c->plant == TURNS_FORGOTTEN)
		it->report.yielded_ago_s = UINT32_MAX;
}

/* What the daemon knows of its own `run`. */
static struct note own_note(const struct cluster *c, const struct member *m)
{
	struct note note = m->daemon.own;

	if (c->now_ms >= note.until_ms)
		note = (struct note){.report.yielded_ago_s = UINT32_MAX};
	note.report.is_drained = m->is_drained;
	note.lost_addresses = m->lost_addresses;
	if (m->is_drained && note.report.failover == FSD_FAILOVER_ACCEPTS)
		note.report.failover = FSD_FAILOVER_DECLINES;
	note.until_ms = c->now_ms + FSD_APP_VALID_MS;
	return note;
}

static struct fsd_candidate *member_at(struct fsd_placement_view *view, unsigned index)
{
	return index < view->other_count ? &view->others[index] : &view->self;
}

/* What conditions/takeover.c makes of the addresses that each member has `lost`, which is indexed by ID. */
static void compare_addresses(const struct cluster *c, struct fsd_placement_view *view,
			      const unsigned *lost)
{
	for (unsigned i = 0; i <= view->other_count; i++) {
		struct fsd_candidate *it = member_at(view, i);

		it->is_incomplete |= lost[it->id] == ADDRESSES;
		for (unsigned j = 0; j <= view->other_count && c->plant != ADDRESSES_NOT_COMPARED;
		     j++)
			it->is_incomplete |= lost[member_at(view, j)->id] < lost[it->id] &&
					     fsd_rank_claims_addresses(member_at(view, j), it);
	}
}

void view_of(struct cluster *c, const struct member *m, struct fsd_placement_view *view)
{
	const struct note own = own_note(c, m), none = {0};
	unsigned lost[MEMBERS_MAX + 1] = {0};

	view->self = (struct fsd_candidate){0};
	view->other_count = 0;
	view->is_in_maintenance = c->is_in_maintenance;
	view->claim = FSD_CLAIM_NONE;
	view->is_url_down = false;
	view->is_claim_doubted = c->is_claim_doubted && c->leader == c->reached;
	view->handed_by = m == c->leader ? c->handed_by : 0;
	EACH_MEMBER(o, c) {
		struct fsd_candidate *it =
			o == m ? &view->self : &view->others[view->other_count++];
		const struct note *note = o == m ? &own : &m->daemon.peers[o->id - 1];

		if (c->now_ms >= note->until_ms)
			note = &none;
		*it = (struct fsd_candidate){.id = o->id,
					     .is_leader = o == c->leader,
					     .is_voter = !o->is_non_voter,
					     .is_tiebreaker = o->is_tiebreaker,
					     .is_connected =
						     o == m || (is_reachable(m) && is_reachable(o)),
					     .is_different = o->is_different && o != c->leader,
					     .has_failed_visit = o->has_failed_visit,
					     .is_doubtful = o->is_doubtful && o != c->leader,
					     .has_failed = (note->has_failed || o->is_unclaimed) &&
							   note->report.state == FSD_APP_STANDBY,
					     .has_address = c->has_addresses && note->until_ms,
					     .has_clients = o == c->reached &&
							    c->plant != CLIENTS_FORGOTTEN,
					     .is_unfit = note->is_unfit,
					     .report = note->report};
		lost[o->id] = note->lost_addresses;
		if (o == c->leader)
			view->claim = note->claim;
		if (o == m)
			continue;
		/* Raftlog shows a drain as it shows a full disk. */
		it->cannot_serve = (o->is_full || o->is_drained) && !it->report.is_drained &&
				   !m->is_tiebreaker;
		plant_in_peer(c, it);
	}
	compare_addresses(c, view, lost);
}

bool daemon_take_report(struct cluster *c, struct member *m)
{
	struct fsd_placement_view view;

	m->daemon.own = (struct note){.until_ms = c->now_ms + FSD_APP_VALID_MS,
				      .is_unfit = m->run.turn.is_unfit,
				      .has_failed = m->run.has_failed,
				      .claim = m->run.claim,
				      .report = m->run.report};
	if (m->run.report.failover != FSD_FAILOVER_YIELDS)
		return false;
	view_of(c, m, &view);
	return fsd_placement_step(&m->daemon.placement, &view, c->now_ms).to;
}

/* The trial with which a planned move begins. */
static bool may_leave_clients(struct cluster *c, struct member *m)
{
	struct fsd_placement_view view;

	view_of(c, m, &view);
	if (fsd_placement_needs_claim(&view) && c->plant != CLAIM_NOT_TRIED && !run_claim(c, m))
		return false;
	check_planned_stop(c, m);
	return true;
}

int daemon_move(struct cluster *c, struct member *from, struct member *to, bool is_forced)
{
	if (from != c->leader)
		return -EALREADY;
	if (!is_reachable(from) || !can_take_over(to) || !has_majority(c)) {
		from->daemon.moves_until_ms = 0;
		return -EHOSTUNREACH;
	}
	if (!is_forced && c->now_ms >= from->daemon.moves_until_ms && !may_leave_clients(c, from))
		return -ENETUNREACH;
	from->daemon.moves_until_ms = c->now_ms + MOVE_LEASE_MS;
	if (from->has_processes && c->now_ms < from->daemon.own.until_ms && !is_forced)
		return -EINPROGRESS;
	if (from->run.report.partial && from->run.report.failover == FSD_FAILOVER_YIELDS)
		from->gave_up_part_ms = c->now_ms;
	make_leader(c, to, from);
	return 0;
}

static void tell_members(struct cluster *c, struct member *m)
{
	const uint64_t ticks = c->now_ms / TICK_MS;
	struct note note;

	m->daemon.sent[ticks % LATE_TICKS] = own_note(c, m);
	note = m->daemon.sent[(ticks - m->late_ticks) % LATE_TICKS];
	if (m->is_tiebreaker || !is_reachable(m) || !note.until_ms)
		return;
	note.until_ms = c->now_ms + FSD_APP_VALID_MS;
	if (m->is_drained && m->is_full)
		note.report.hindrance = FSD_HINDRANCE_NODE_DOWN;
	EACH_MEMBER(o, c)
		if (is_reachable(o))
			o->daemon.peers[m->id - 1] = note;
}

/* Raftlog's own handover, which waits for no application, and passes drained members over. */
static void yield(struct cluster *c, struct member *m, const struct fsd_placement_view *view)
{
	const unsigned first = draw(c, c->count);
	struct member *best = NULL;

	for (unsigned i = 0; i < c->count; i++) {
		struct member *o = &c->members[(first + i) % c->count];

		if (o != m && can_take_over(o) && !o->is_drained &&
		    (!best || fsd_placement_suits(view, o->id)))
			best = o;
	}
	if (best) {
		check_handover(c, m, best);
		daemon_move(c, m, best, true);
	}
}

static void decide(struct cluster *c, struct member *m)
{
	struct fsd_placement_view view;
	struct fsd_placement_action action;

	view_of(c, m, &view);
	for (unsigned i = 0; c->plant == CLAIMS_FORGOTTEN && i < view.other_count; i++)
		m->daemon.placement.turns[i].unclaimed_since_ms = 0;
	action = fsd_placement_step(&m->daemon.placement, &view, c->now_ms);
	if (action.to && (action.reason != FSD_LEAVE_NO_CLAIM || c->plant != NO_TURN_TO_CLAIM)) {
		struct member *to = &c->members[action.to - 1];
		/* Before any claim has worked, a machine with all addresses may have got the clients by hand. */
		const bool may_serve = c->reached ? m == c->reached : !m->lost_addresses;

		if (action.reason == FSD_LEAVE_NO_CLIENTS && m->run.claim == FSD_CLAIM_FAILS)
			m->lost_claim_ms = c->now_ms;
		/* A machine that serves nobody may pass the turn on. check_claim_turn() limits that. */
		if (action.reason != FSD_LEAVE_NO_CLAIM || may_serve ||
		    m->run.claim != FSD_CLAIM_FAILS)
			check_handover(c, m, to);
		fsd_placement_moved(&m->daemon.placement, to->id,
				    daemon_move(c, m, to, action.is_forced), c->now_ms);
		if (action.reason == FSD_LEAVE_NO_CLAIM && c->leader == to)
			check_claim_turn(c, m, to);
	}
	if (m == c->leader &&
	    (m->is_tiebreaker || ((m->is_full || (m->is_drained && !action.holds_drain)) &&
				  c->now_ms >= c->leader_since_ms + YIELD_MS)))
		yield(c, m, &view);
}

void tick(struct cluster *c)
{
	const unsigned first = draw(c, c->count);

	c->now_ms += TICK_MS;
	elect(c);
	for (unsigned i = 0; i < c->count; i++) {
		struct member *m = &c->members[(first + i) % c->count];

		if (m->is_off)
			continue;
		if (!m->is_tiebreaker && !m->lacks_run)
			run_step(c, m);
		tell_members(c, m);
		if (m == c->leader || c->now_ms % FSD_APP_REPORT_MS == 0 ||
		    c->now_ms <= c->leader_since_ms + TICK_MS)
			decide(c, m);
	}
}
