/* The invariant of placement (docs/internals/invariants.md), judged by the true state of the machines, not by their reports. */
#include <sys/param.h>
#include "model.h"

#define NEWS_MS 15000	  /* until an election is over, and every report is current */
#define SETTLE_MS 60000	  /* for elections, handovers and the good start */
#define ROUND_MS 290000	  /* the longest rest, less the age of a report */
#define CLAIM_TURNS_MAX 2 /* a turn that ends within seconds does not count */
#define REST_MS 40000	  /* without a change; one history in 32 outlasts FSD_CALM_MS too */
#define TURN_MS 5000	  /* at least, while a part fails */

static void find(struct cluster *c, const struct member *m, const char *finding)
{
	trace(c, m, finding);
	if (!c->finding)
		c->finding = finding;
}

static bool is_server(const struct member *m)
{
	return is_reachable(m) && !m->is_tiebreaker && !m->is_non_voter && !m->is_full &&
	       !m->lacks_run && m->lost_addresses < ADDRESSES;
}

static bool is_banned(const struct member *m)
{
	return m->is_replaced || m->is_unbound;
}

static bool is_healthy(const struct member *m)
{
	return m->run.state == RUNNING && m->behaviour == WORKS && !m->frozen_until_ms &&
	       !m->is_full && m->lost_addresses < ADDRESSES;
}

static bool is_flawed(const struct member *m)
{
	return m->is_drained || m->is_doubtful || m->has_failed_visit || m->is_unfit ||
	       is_banned(m) || m->lacks_run;
}

void check_start(struct cluster *c, const struct member *m)
{
	if (is_banned(m) || m->has_processes || c->is_in_maintenance)
		find(c, m, "a banned machine starts the application");
	if (m != c->leader)
		find(c, m, "a follower starts the application");
}

static bool can_claim(const struct cluster *c, const struct member *m)
{
	return !c->provider_fails && !m->has_bad_token;
}

void check_planned_stop(struct cluster *c, const struct member *m)
{
	if (is_healthy(m) && !m->lost_addresses && c->reached == m && !can_claim(c, m))
		find(c, m, "a planned move leaves the clients behind");
}

/* Do the clients wait at a machine that would serve them, while the leader cannot fetch them? */
static bool are_clients_waiting(const struct cluster *c)
{
	const struct member *m = c->reached;

	return m && c->leader && m != c->leader && !can_claim(c, c->leader) && is_server(m) &&
	       !is_banned(m) && !m->is_drained && !m->is_unfit && !m->lost_addresses &&
	       m->behaviour == WORKS;
}

/* Could another machine fetch the clients, whom neither the leader nor their own machine serves? It gets one turn in an outage. */
static bool could_other_claim(struct cluster *c)
{
	bool could = false;

	if (!c->reached || !c->leader || c->leader == c->reached || can_claim(c, c->leader))
		return false;
	EACH_MEMBER(m, c)
		could |= is_server(m) && !is_flawed(m) && !m->lost_addresses &&
			 m->behaviour == WORKS && can_claim(c, m) && !m->has_missed_clients;
	return could;
}

void check_claim_turn(struct cluster *c, const struct member *from, struct member *to)
{
	if (c->now_ms >= c->calm_ms && to->behaviour == WORKS && !can_claim(c, to) &&
	    ++to->claim_turns > CLAIM_TURNS_MAX)
		find(c, from, "a provider that fails moves the application in circles");
}

void check_handover(struct cluster *c, const struct member *from, const struct member *to)
{
	const bool is_for_part = from->part_fails && !from->is_drained && !from->has_failed_visit &&
				 from->lost_addresses <= to->lost_addresses;

	if (c->now_ms < c->calm_ms || !is_healthy(from) || to == c->reached)
		return;
	if (from == c->reached && to->lost_claim_ms > c->calm_ms &&
	    c->now_ms < to->lost_claim_ms + ROUND_MS)
		find(c, from, "a failing claim moves the application in circles");
	if (is_flawed(to) && (!from->part_fails || c->has_health_check))
		find(c, from, "a healthy application moves to a machine that is not ready");
	if (is_for_part && to->gave_up_part_ms && to->run.backoff.yielded_ms &&
	    c->now_ms < to->gave_up_part_ms + ROUND_MS)
		find(c, from, "a failing part moves the application in circles");
}

/* How long the application takes to use up its failures on this machine. */
static uint64_t turn_ms(const struct member *m)
{
	if (m->behaviour == HANGS)
		return FSD_STALL_MS + 2 * FSD_STOP_MS + 1000;
	if (m->behaviour == WORKS && !m->is_full && !m->part_fails)
		return 0;
	return FAILOVER_AFTER * (2 * CRASH_MS + 2000);
}

/* The stated time: the waits that are under way, the turn that is under way, and one turn of each machine on which it fails. A
 * wait counts only up to its stated limit. */
static uint64_t deadline_of(struct cluster *c)
{
	uint64_t waits_ms = c->now_ms, turns_ms = 0, longest_ms = 0, clients_ms = 0;

	EACH_MEMBER(m, c) /* the clients may yet follow any machine that can claim them */
		if (m == c->reached || (can_claim(c, m) && is_server(m) && !is_banned(m)))
			clients_ms = MAX(clients_ms, turn_ms(m));
	EACH_MEMBER(m, c) {
		const struct fsd_placement *p = &m->daemon.placement;

		waits_ms = MAX(waits_ms, MAX(p->pinned_until_ms, p->tour.until_ms));
		waits_ms = MAX(waits_ms, MAX(m->run.backoff.declines_until_ms, m->frozen_until_ms));
		waits_ms = MAX(waits_ms, m->run.due_ms);
		turns_ms += turn_ms(m);
		longest_ms = MAX(longest_ms, turn_ms(m));
		if (c->has_provider &&
		    !can_claim(c, m)) /* its turn, and another one of the clients' machine */
			turns_ms += SETTLE_MS + clients_ms;
	}
	return MIN(waits_ms, c->now_ms + FSD_STALL_MS) + longest_ms + turns_ms + SETTLE_MS;
}

/* Would the application serve on `m`? While the clients wait at a machine on which it fails, it keeps returning there from each
 * machine that cannot claim them. */
static bool would_stay(const struct cluster *c, const struct member *m)
{
	return m->behaviour == WORKS && (!c->reached || can_claim(c, m) || !is_server(c->reached) ||
					 c->reached->behaviour == WORKS);
}

/* Should the application run? */
static bool is_due(struct cluster *c)
{
	bool can_run = false;

	EACH_MEMBER(m, c)
		can_run |= is_server(m) && !is_banned(m) && would_stay(c, m);
	return can_run && has_majority(c) && !c->is_in_maintenance &&
	       !(c->leader && c->leader->run.state == PAUSED);
}

static bool runs_once(struct cluster *c)
{
	unsigned instances = 0;

	EACH_MEMBER(m, c)
		instances += m->has_processes;
	return instances == 1 && c->leader && is_healthy(c->leader);
}

/* `status` prints the ranks, so the leader's ranks must name each ban, and no other. */
static void check_named_bans(struct cluster *c)
{
	struct fsd_placement_view view;

	view_of(c, c->leader, &view);
	for (unsigned i = 0; i <= view.other_count; i++) {
		const struct fsd_candidate *it =
			i < view.other_count ? &view.others[i] : &view.self;
		const struct member *m = &c->members[it->id - 1];
		const enum fsd_rank rank = fsd_rank_of(it);

		if (is_server(m) &&
		    (is_banned(m) != (rank == FSD_RANK_REPLACED || rank == FSD_RANK_UNBOUND) ||
		     (m->run.state == PAUSED) != (rank == FSD_RANK_OPERATOR_STOP)))
			find(c, m, "the rank does not name the ban that holds");
	}
}

/* At rest, no member without a flaw can hold more floating addresses than the leader. */
static void check_addresses(struct cluster *c)
{
	EACH_MEMBER(m, c)
		if (is_server(m) && !is_flawed(m) && !m->run.has_failed && !m->is_unclaimed &&
		    m->lost_addresses < c->leader->lost_addresses)
			find(c, m, "an address is on no machine, although this one could hold it");
}

/* Without a health check, a failing part may be the one that serves, so its rounds never end. */
static bool has_rounds(struct cluster *c)
{
	bool part_fails = false;

	EACH_MEMBER(m, c)
		part_fails |= m->part_fails;
	return part_fails && !c->has_health_check;
}

/* The pause between two turns of a round includes the hanging stop of a machine that cannot claim. */
static uint64_t least_rest_ms(struct cluster *c)
{
	bool stop_hangs = false;

	EACH_MEMBER(m, c)
		stop_hangs |= m->behaviour == HANGS && c->has_provider && !can_claim(c, m);
	return stop_hangs && has_rounds(c) ? TURN_MS : REST_MS;
}

bool check_outcome(struct cluster *c)
{
	const uint64_t deadline_ms = deadline_of(c),
		       rest_ms =
			       least_rest_ms(c) + (draw(c, 32) || has_rounds(c) ? 0 : FSD_CALM_MS);
	uint64_t steady_ms = c->now_ms;

	trace(c, NULL, "* faults end");
	c->calm_ms = c->now_ms + NEWS_MS;
	EACH_MEMBER(m, c) {
		m->claim_turns = 0;
		steady_ms = MAX(steady_ms, MIN(m->frozen_until_ms, c->now_ms + WATCHDOG_MS));
		if (c->has_addresses) /* a pin or a tour's lease delays their move */
			steady_ms = MAX(steady_ms, MAX(m->daemon.placement.pinned_until_ms,
						       m->daemon.placement.tour.until_ms));
	}
	/* A rest can be shorter than an election, and the ranks are judged by current reports. */
	while (!c->finding &&
	       (c->now_ms < steady_ms + rest_ms || (!runs_once(c) && c->now_ms < c->calm_ms))) {
		tick(c);
		if ((runs_once(c) && !are_clients_waiting(c) && !could_other_claim(c)) ||
		    !is_due(c))
			continue;
		steady_ms = MAX(steady_ms, c->now_ms);
		if (c->now_ms > deadline_ms)
			find(c, NULL,
			     !runs_once(c) ? "not exactly one instance runs, although no ban holds"
			     : are_clients_waiting(c) ? "the clients wait at a healthy standby"
						      : "a machine that could claim gets no turn");
	}
	if (c->leader && !runs_once(c))
		check_named_bans(c);
	if (runs_once(c))
		check_addresses(c);
	return runs_once(c);
}

/* Does the leader's status count `m` as a standby that is ready? */
static bool is_ready(struct cluster *c, const struct member *m)
{
	struct fsd_placement_view view;

	if (c->plant == READY_BY_RUN_ALONE)
		return m != c->leader && is_reachable(m) && !m->is_tiebreaker && !m->lacks_run;
	view_of(c, c->leader, &view);
	for (const struct fsd_candidate *it = view.others; it < view.others + view.other_count;
	     it++)
		if (it->id == m->id)
			return fsd_rank_obstacle(it, FSD_TAKEOVER_FAILOVER) == FSD_RANK_READY;
	return false;
}

/* No status can know that a start will fail, so only a standby on which the application works is a promise. */
void check_readiness(struct cluster *c)
{
	struct member *leader = c->leader;
	bool is_promised = false;

	EACH_MEMBER(m, c)
		is_promised |= is_ready(c, m) && m->behaviour == WORKS && can_claim(c, m);
	if (!is_promised || c->finding)
		return;
	trace(c, leader, "* fails while a failover is ready");
	if (draw(c, 2))
		switch_power(c, leader);
	else if (c->has_addresses && draw(c, 2))
		leader->lost_addresses = ADDRESSES;
	else
		leader->behaviour = EXITS;
	if (has_majority(c) && !check_outcome(c))
		find(c, NULL, "a failover that was ready has failed");
}
