/* The invariant of placement (docs/internals/invariants.md), judged by the true state of the machines, not by their reports. */
#include <sys/param.h>
#include "model.h"

#define NEWS_MS 15000	/* until an election is over, and every report is current */
#define SETTLE_MS 60000 /* for elections, handovers and the good start */
#define REST_MS 40000	/* without a change; one history in 32 outlasts FSD_CALM_MS too */

static void find(struct cluster *c, const struct member *m, const char *finding)
{
	trace(c, m, finding);
	if (!c->finding)
		c->finding = finding;
}

static bool is_server(const struct member *m)
{
	return is_reachable(m) && !m->is_tiebreaker && !m->is_non_voter && !m->is_full &&
	       !m->lacks_run;
}

static bool is_banned(const struct member *m)
{
	return m->is_replaced || m->is_unbound;
}

static bool is_healthy(const struct member *m)
{
	return m->run.state == RUNNING && m->behaviour == WORKS && !m->frozen_until_ms &&
	       !m->is_full;
}

void check_start(struct cluster *c, const struct member *m)
{
	if (is_banned(m) || m->has_processes || c->is_in_maintenance)
		find(c, m, "a banned machine starts the application");
	if (m != c->leader)
		find(c, m, "a follower starts the application");
}

void check_handover(struct cluster *c, const struct member *from, const struct member *to)
{
	const bool is_flawed =
		to->is_drained || to->is_doubtful || to->is_unfit || is_banned(to) || to->lacks_run;

	if (c->now_ms >= c->calm_ms && is_healthy(from) && is_flawed)
		find(c, from, "a healthy application moves to a machine that is not ready");
}

/* How long the application takes to use up its failures on this machine. */
static uint64_t turn_ms(const struct member *m)
{
	if (m->behaviour == WORKS && !m->is_full)
		return 0;
	return FAILOVER_AFTER *
	       (m->behaviour == HANGS ? FSD_STALL_MS + FSD_STOP_MS + 1000 : 2 * CRASH_MS + 2000);
}

/* The stated time: the waits that are under way, the turn that is under way, and one turn of each machine on which it fails. A
 * wait counts only up to its stated limit. */
static uint64_t deadline_of(struct cluster *c)
{
	uint64_t waits_ms = c->now_ms, turns_ms = 0, longest_ms = 0;

	EACH_MEMBER(m, c) {
		const struct fsd_placement *p = &m->daemon.placement;

		waits_ms = MAX(waits_ms, MAX(p->pinned_until_ms, p->tour.until_ms));
		waits_ms = MAX(waits_ms, MAX(m->run.backoff.declines_until_ms, m->frozen_until_ms));
		waits_ms = MAX(waits_ms, m->run.due_ms);
		turns_ms += turn_ms(m);
		longest_ms = MAX(longest_ms, turn_ms(m));
	}
	return MIN(waits_ms, c->now_ms + FSD_STALL_MS) + longest_ms + turns_ms + SETTLE_MS;
}

/* Should the application run? */
static bool is_due(struct cluster *c)
{
	bool can_run = false;

	EACH_MEMBER(m, c)
		can_run |= is_server(m) && !is_banned(m) && m->behaviour == WORKS;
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

bool check_outcome(struct cluster *c)
{
	const uint64_t deadline_ms = deadline_of(c),
		       rest_ms = REST_MS + (draw(c, 32) ? 0 : FSD_CALM_MS);
	uint64_t steady_ms = c->now_ms;

	trace(c, NULL, "* faults end");
	c->calm_ms = c->now_ms + NEWS_MS;
	EACH_MEMBER(m, c)
		steady_ms = MAX(steady_ms, MIN(m->frozen_until_ms, c->now_ms + WATCHDOG_MS));
	while (!c->finding && c->now_ms < steady_ms + rest_ms) {
		tick(c);
		if (runs_once(c) || !is_due(c))
			continue;
		steady_ms = MAX(steady_ms, c->now_ms);
		if (c->now_ms > deadline_ms)
			find(c, NULL, "not exactly one instance runs, although no ban holds");
	}
	if (c->leader && !runs_once(c))
		check_named_bans(c);
	return runs_once(c);
}
