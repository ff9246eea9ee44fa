/* See parts.h. */
#include "supervise/run/parts.h"

#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include "raftlog.h"

#define GOOD_RUN_MS 10000 /* as for Docker's own restarts */

#define EACH_PART(p, all) \
	for (struct fsd_watched_part *p = (all)->list; (p) < (all)->list + (all)->count; (p)++)

/* What is known of the part `name`; all zeros if it is new. */
static struct fsd_watched_part known_of(struct fsd_parts *all, const char *name)
{
	EACH_PART(p, all)
	if (!strcmp(p->seen.name, name))
		return *p;
	return (struct fsd_watched_part){0};
}

static void take_look(struct fsd_watched_part *p, struct fsd_part_state now, bool is_first)
{
	const bool is_other_instance = now.instance != p->seen.instance;

	p->is_unstarted =
		(is_first || (p->is_unstarted && !is_other_instance)) && now.phase != FSD_PHASE_UP;
	if (p->is_unstarted && now.phase == FSD_PHASE_STOPPED)
		now.phase = FSD_PHASE_ENDED;
	if (now.phase != p->seen.phase || is_other_instance) {
		p->since_ms = rlog_clock_ms();
		p->is_counted = false;
	}
	p->has_failed &= now.phase != FSD_PHASE_UP && now.phase != FSD_PHASE_STOPPED;
	p->seen = now;
}

static void count_failure(struct fsd_watched_part *p, struct fsd_parts_board *board)
{
	const uint64_t now_ms = rlog_clock_ms();

	if (now_ms >= p->backoff.restart_ms + FSD_CALM_MS)
		p->backoff = (struct fsd_backoff){0};
	fsd_backoff_fail(&p->backoff, now_ms);
	p->is_counted = p->has_failed = true;
	snprintf(board->failed, sizeof(board->failed), "%.64s", p->seen.name);
	board->is_overdue = p->seen.is_overdue;
	board->failures++;
}

/* A worker may exit after its limit of jobs. That only makes a start due, unless it recurs at once. */
static void count_end(struct fsd_watched_part *p, struct fsd_parts_board *board)
{
	const uint64_t now_ms = rlog_clock_ms();

	if (!p->seen.has_finished || now_ms < p->strict_ms)
		count_failure(p, board);
	p->is_counted = true;
	p->strict_ms = now_ms + GOOD_RUN_MS;
}

static void publish(struct fsd_parts *all, struct fsd_parts_board *board)
{
	bool has_failed = false, has_starting = false, has_stopped = false;
	uint64_t stopped_ms = 0;

	EACH_PART(p, all)
	{
		has_failed |= p->has_failed;
		has_starting |= p->seen.phase == FSD_PHASE_STARTING && !p->seen.is_brief;
		if (p->seen.phase != FSD_PHASE_STOPPED)
			continue;
		if (!p->seen.is_brief)
			stopped_ms = MAX(stopped_ms, p->since_ms);
		if (has_stopped || rlog_clock_ms() < p->since_ms + FSD_PAUSE_AFTER_MS)
			continue;
		snprintf(board->stopped, sizeof(board->stopped), "%.64s", p->seen.name);
		has_stopped = true;
	}
	board->has_failed_part = has_failed;
	board->has_starting_part = has_starting;
	board->has_stopped_part = has_stopped;
	board->stopped_ms = stopped_ms;
}

/* Has a part ended well after the operator's last stop of another? It can also end because of that stop. */
static bool has_failed_since_stop(struct fsd_parts *all)
{
	uint64_t stopped_ms = 0, ended_ms = 0;

	EACH_PART(p, all)
	if (p->seen.phase == FSD_PHASE_ENDED)
		ended_ms = MAX(ended_ms, p->since_ms);
	else if (p->seen.phase >= FSD_PHASE_STOPPING)
		stopped_ms = MAX(stopped_ms, p->since_ms);
	return ended_ms > stopped_ms + FSD_PAUSE_AFTER_MS;
}

bool fsd_parts_observe(struct fsd_parts *all, const struct fsd_instance_state *observed,
		       struct fsd_parts_board *board)
{
	struct fsd_parts before = *all;
	bool are_up = true;

	all->count = observed->part_count;
	for (unsigned i = 0; i < all->count; i++) {
		struct fsd_watched_part *p = &all->list[i];

		*p = known_of(&before, observed->parts[i].name);
		if (observed->parts[i].instance != p->seen.instance)
			all->was_restarted = p->has_failed || p->seen.has_finished ||
					     observed->parts[i].was_restarted;
		take_look(p, observed->parts[i], !before.count);
		are_up &= p->seen.phase == FSD_PHASE_UP;
	}
	all->is_halted = observed->phase > FSD_PHASE_STARTING && !has_failed_since_stop(all);
	EACH_PART(p, all)
	if (p->seen.phase == FSD_PHASE_ENDED && !p->is_counted && !all->is_halted)
		count_end(p, board);
	publish(all, board);
	return are_up;
}

static bool is_due(const struct fsd_watched_part *p, bool is_ordered)
{
	if (p->seen.phase == FSD_PHASE_STOPPED)
		return is_ordered;
	return p->is_counted && !p->seen.restarts_itself &&
	       (is_ordered || rlog_clock_ms() >= p->backoff.restart_ms);
}

bool fsd_parts_are_due(struct fsd_parts *all, bool is_ordered)
{
	EACH_PART(p, all)
	if (!all->is_halted && is_due(p, is_ordered))
		return true;
	return false;
}

void fsd_parts_restart(struct fsd_parts *all, struct fsd_workload *w, bool is_ordered)
{
	EACH_PART(p, all)
	{
		if (all->is_halted || !is_due(p, is_ordered))
			continue;
		if (w->kind->start_part(w, p->seen.name))
			fsd_log('W', "dqlitefs: %s", w->error);
		p->is_counted = false;
		p->is_unstarted = true;
	}
}
