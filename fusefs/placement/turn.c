/* See turn.h. */
#include "placement/turn.h"

#include <sys/param.h>

#define HANDOVER_MS 5000 /* the longest that a start waits for a handover */

static enum fsd_hindrance hindrance_of(const struct fsd_turn *t, const struct fsd_backoff *b,
				       enum fsd_application_state state)
{
	if (t->is_replaced)
		return FSD_HINDRANCE_REPLACED;
	if (t->is_unbound)
		return FSD_HINDRANCE_UNBOUND;
	if (!t->is_in_place && (t->has_processes || t->is_stuck))
		return FSD_HINDRANCE_PREVIOUS_INSTANCE;
	if (t->is_missing)
		return FSD_HINDRANCE_MISSING;
	if (t->is_down)
		return FSD_HINDRANCE_NODE_DOWN;
	/* An election can choose a node that rests. */
	if (state == FSD_APP_FAILED &&
	    (fsd_backoff_is_at_limit(b) || t->now_ms < b->declines_until_ms))
		return FSD_HINDRANCE_RESTING;
	if (t->is_in_place)
		return FSD_HINDRANCE_HAS_TURN;
	return t->awaits_proof ? FSD_HINDRANCE_UNPROVEN : FSD_HINDRANCE_NONE;
}

static enum fsd_failover failover_of(const struct fsd_turn *t, const struct fsd_backoff *b,
				     const struct fsd_application_report *r)
{
	/* The stop for a handover must not withdraw its cause. That for an operator's move must not begin another. */
	const bool is_idle = r->state == FSD_APP_STOPPING
				     ? t->hands_over
				     : r->state == FSD_APP_FAILED || !t->has_processes;

	if (!b->limit)
		return FSD_FAILOVER_OFF;
	if (t->is_paused)
		return FSD_FAILOVER_DECLINES;
	if (r->partial && fsd_backoff_part_is_at_limit(b))
		return FSD_FAILOVER_YIELDS;
	/* An unfit node still tries if no other node's turn comes first: its proof may be wrong. */
	if (r->hindrance == FSD_HINDRANCE_RESTING || (is_idle && (t->is_unfit || t->is_unbound)))
		return FSD_FAILOVER_YIELDS;
	return r->state == FSD_APP_STANDBY && r->hindrance <= FSD_HINDRANCE_UNPROVEN
		       ? FSD_FAILOVER_ACCEPTS
		       : FSD_FAILOVER_DECLINES;
}

void fsd_turn_report(const struct fsd_turn *t, struct fsd_backoff *b,
		     enum fsd_application_state state, struct fsd_application_report *report)
{
	const bool is_whole = state == FSD_APP_RUNNING && !t->partial;
	const bool has_parts =
		state == FSD_APP_STOPPING || (t->has_processes && state != FSD_APP_FAILED);

	fsd_backoff_observe(b, is_whole || state == FSD_APP_STANDBY, t->now_ms);
	if (is_whole) /* only a healthy run proves a repair, standing by does not */
		b->declines_until_ms = b->yielded_ms = 0;
	if (!t->hands_over || t->has_processes)
		b->handover_ms = 0;
	else if (!b->handover_ms)
		b->handover_ms = t->now_ms;
	report->state = state;
	report->partial = t->is_in_place && has_parts ? t->partial : FSD_PARTIAL_NO;
	report->hindrance = hindrance_of(t, b, state);
	report->failover = failover_of(t, b, report);
	/* The turn of a failing part ends with its stop. Otherwise a slow stop would use up the rest that follows. */
	if (state == FSD_APP_STOPPING && report->partial && report->failover == FSD_FAILOVER_YIELDS)
		b->yielded_ms = t->now_ms;
	report->operator_stop = t->is_paused ? FSD_OPERATOR_STOP_YES : FSD_OPERATOR_STOP_NO;
	report->yielded_ago_s = fsd_backoff_yielded_ago_s(b, t->now_ms);
	report->turns = MIN(b->turns, FSD_APP_TURNS_MAX);
}

const char *fsd_turn_refusal(const struct fsd_turn *t, const struct fsd_backoff *b)
{
	if (!t->is_in_place)
		return t->now_ms < b->declines_until_ms ? "it has just failed here" : NULL;
	return t->is_replaced ? "its version may be outdated" : NULL;
}

bool fsd_turn_may_start(const struct fsd_turn *t, const struct fsd_backoff *b)
{
	const uint64_t due_ms = MAX(b->restart_ms, t->since_ms);

	if (!t->is_in_place || t->is_replaced || t->awaits_proof || t->is_unbound || t->is_missing)
		return false;
	if (t->hands_over)
		return b->handover_ms && t->now_ms >= MAX(due_ms, b->handover_ms) + HANDOVER_MS;
	return t->now_ms >= due_ms;
}
