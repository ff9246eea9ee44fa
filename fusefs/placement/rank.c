/* See rank.h. */
#include "placement/rank.h"

/* The rank by the report's hindrance alone. */
static enum fsd_rank reported_rank(const struct fsd_candidate *c)
{
	static const enum fsd_rank ranks[FSD_HINDRANCES] =
		{[FSD_HINDRANCE_UNKNOWN] = FSD_RANK_UNAVAILABLE,
		 [FSD_HINDRANCE_UNPROVEN] = FSD_RANK_UNPROVEN,
		 [FSD_HINDRANCE_RESTING] = FSD_RANK_RESTING,
		 [FSD_HINDRANCE_NODE_DOWN] = FSD_RANK_UNAVAILABLE,
		 [FSD_HINDRANCE_MISSING] = FSD_RANK_INCOMPLETE,
		 [FSD_HINDRANCE_PREVIOUS_INSTANCE] = FSD_RANK_PREVIOUS_INSTANCE,
		 [FSD_HINDRANCE_UNBOUND] = FSD_RANK_UNBOUND,
		 [FSD_HINDRANCE_REPLACED] = FSD_RANK_REPLACED};
	const struct fsd_application_report *r = &c->report;

	if (r->state == FSD_APP_STOPPED)
		return FSD_RANK_NO_RUN;
	if (r->operator_stop == FSD_OPERATOR_STOP_YES)
		return FSD_RANK_OPERATOR_STOP;
	if (r->hindrance == FSD_HINDRANCE_HAS_TURN && r->failover && !c->is_leader)
		return FSD_RANK_PREVIOUS_INSTANCE;
	return ranks[r->hindrance];
}

bool fsd_rank_has_doubts(const struct fsd_candidate *c)
{
	return c->is_doubtful || c->has_failed_visit;
}

enum fsd_rank fsd_rank_of(const struct fsd_candidate *c)
{
	const bool applies[FSD_RANKS] = {[FSD_RANK_BEHIND] = c->is_behind,
					 [FSD_RANK_DIFFERENT] = c->is_different,
					 [FSD_RANK_DOUBTFUL] = fsd_rank_has_doubts(c),
					 [FSD_RANK_GAVE_UP] = c->has_failed ||
							      c->report.yielded_ago_s != UINT32_MAX,
					 [FSD_RANK_DRAINED] = c->report.is_drained,
					 [FSD_RANK_UNFIT] = c->is_unfit,
					 [FSD_RANK_INCOMPLETE] = c->is_incomplete,
					 [FSD_RANK_CANNOT_SERVE] = c->cannot_serve,
					 [FSD_RANK_NON_VOTER] = !c->is_voter,
					 [FSD_RANK_AWAY] = !c->is_connected,
					 [FSD_RANK_TIEBREAKER] = c->is_tiebreaker};
	const enum fsd_rank reported = reported_rank(c);
	enum fsd_rank rank = FSD_RANKS - 1;

	while (rank > reported && !applies[rank])
		rank--;
	return rank;
}

bool fsd_rank_can_lead(const struct fsd_candidate *c)
{
	return fsd_rank_of(c) < FSD_RANK_CANNOT_SERVE;
}

bool fsd_rank_is_sound(const struct fsd_candidate *c)
{
	return c->report.failover && fsd_rank_of(c) <= FSD_RANK_DIFFERENT;
}

bool fsd_rank_takes_planned_move(const struct fsd_candidate *c)
{
	return !c->is_leader && fsd_rank_can_lead(c) && c->report.state != FSD_APP_STOPPED &&
	       !c->report.is_drained && !c->is_unfit && !c->is_incomplete;
}

bool fsd_rank_claims_addresses(const struct fsd_candidate *c, const struct fsd_candidate *other)
{
	struct fsd_candidate complete = *c;

	complete.is_incomplete = false;
	complete.has_failed_visit &= !c->is_leader || c->report.state != FSD_APP_RUNNING;
	if (fsd_rank_of(&complete) == FSD_RANK_NO_RUN)
		return other->report.state == FSD_APP_STOPPED;
	return fsd_rank_of(&complete) <= FSD_RANK_DIFFERENT;
}

enum fsd_rank fsd_rank_obstacle(const struct fsd_candidate *c, enum fsd_takeover purpose)
{
	struct fsd_candidate rest = *c;

	rest.has_failed_visit = false;
	rest.report.yielded_ago_s = UINT32_MAX; /* it only orders the turns */
	rest.report.is_drained &= purpose != FSD_TAKEOVER_FAILOVER;
	rest.has_failed &= purpose != FSD_TAKEOVER_RETRY;
	if (fsd_rank_of(&rest) > FSD_RANK_UNPROVEN)
		return fsd_rank_of(&rest);
	if (c->report.state == FSD_APP_FAILED) /* without --failover-after, it takes no rest */
		return FSD_RANK_RESTING;
	return purpose == FSD_TAKEOVER_FAILOVER || c->report.state == FSD_APP_STANDBY
		       ? FSD_RANK_READY
		       : FSD_RANK_PREVIOUS_INSTANCE;
}

bool fsd_rank_precedes(const struct fsd_candidate *a, const struct fsd_candidate *b,
		       uint32_t trouble_s)
{
	const enum fsd_rank of_a = fsd_rank_of(a), of_b = fsd_rank_of(b);
	const uint32_t a_ago_s = a->report.yielded_ago_s, b_ago_s = b->report.yielded_ago_s;

	if (of_a >= FSD_RANK_RESTING || of_b >= FSD_RANK_RESTING || a_ago_s == b_ago_s)
		return of_a < of_b;
	if (of_a == of_b || a_ago_s < trouble_s || b_ago_s < trouble_s)
		return a_ago_s > b_ago_s;
	return of_a < of_b;
}
