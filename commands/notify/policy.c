/* See policy.h. All periods but the day are multiples of the delay. */
#include "notify/policy.h"

#include <string.h>
#include <sys/param.h>
#include "base/parse.h"

#define MEMORY_DELAYS 15 /* a problem that has been absent this long is forgotten */
#define RETRY_DELAYS_MAX 15u
/* A problem flaps if it has lasted for the delay this often, or has appeared that often over a longer time. */
#define FLAP_LASTING_ONSETS 3
#define FLAP_ONSETS 8
#define FLAP_DELAYS 10

/* ---- the problems ------------------------------------------------------------------------------- */

/* The track of the problem `key`, which is added if it is new. NULL: there is no room. */
static struct fsd_notify_track *track_of(struct fsd_notify_policy *p, uint32_t key, uint64_t now_ms)
{
	for (unsigned i = 0; i < p->track_count; i++)
		if (p->tracks[i].key == key)
			return &p->tracks[i];
	if (p->track_count == FSD_NOTIFY_PROBLEMS)
		return NULL;
	p->tracks[p->track_count] =
		(struct fsd_notify_track){.key = key, .first_ms = now_ms, .seen_ms = now_ms};
	return &p->tracks[p->track_count++];
}

static bool flaps(const struct fsd_notify_policy *p, const struct fsd_notify_track *t)
{
	return t->lasting_onsets >= FLAP_LASTING_ONSETS ||
	       (t->onsets >= FLAP_ONSETS && t->since_ms - t->first_ms >= FLAP_DELAYS * p->delay_ms);
}

static void note_absences(struct fsd_notify_policy *p,
			  const struct fsd_notify_cluster_state *observed, uint64_t now_ms)
{
	struct fsd_notify_absence away[RLOG_MEMBERS_MAX] = {0};

	for (unsigned i = 0; i < observed->away_count; i++) {
		away[i] = (struct fsd_notify_absence){observed->away[i], now_ms};
		for (unsigned k = 0; k < p->away_count; k++)
			if (p->away[k].node == away[i].node)
				away[i] = p->away[k];
	}
	memcpy(p->away, away, sizeof(away));
	p->away_count = observed->away_count;
	if (!observed->is_touring)
		p->tour_until_ms = 0;
	else if (!p->tour_until_ms)
		p->tour_until_ms = now_ms + (FSD_NOTIFY_REBOOT_DELAYS - 1) * p->delay_ms;
}

/* Does a reboot, a tour or an upgrade explain the problem? The ordinary delay begins when this excuse ends. */
static bool is_excused(const struct fsd_notify_policy *p, const struct fsd_notify_problem *problem,
		       uint64_t appeared_ms, uint64_t now_ms)
{
	const uint64_t excuse_ms = (FSD_NOTIFY_REBOOT_DELAYS - 1) * p->delay_ms;

	for (const struct fsd_notify_absence *a = p->away; a < p->away + p->away_count; a++)
		if ((problem->follows_absence || problem->node == a->node) &&
		    now_ms - a->since_ms < excuse_ms)
			return true;
	return now_ms < p->tour_until_ms ||
	       (problem->follows_upgrade && now_ms - appeared_ms < excuse_ms);
}

static void note_problem(struct fsd_notify_policy *p, const struct fsd_notify_problem *problem,
			 uint64_t now_ms)
{
	struct fsd_notify_track *t = track_of(p, problem->key, now_ms);

	if (!t)
		return;
	if (!t->is_present)
		t->appeared_ms = now_ms;
	t->is_excused = is_excused(p, problem, t->appeared_ms, now_ms);
	if (!t->is_present || t->is_excused) {
		t->since_ms = now_ms;
		t->has_lasted = false;
		t->onsets++;
	}
	if (t->is_excused)
		t->onsets = t->lasting_onsets = 0;
	t->is_present = true;
	t->seen_ms = now_ms;
	if (!t->has_lasted && now_ms - t->since_ms >= problem->delays * p->delay_ms) {
		t->has_lasted = true;
		t->lasting_onsets++;
	}
}

/* Different faults share consequences, which then only seem to flap. So the end of a problem that does not flap also ends those
 * that have gone with it. */
static void end_problems(struct fsd_notify_policy *p, uint64_t now_ms)
{
	bool has_one_ended = false;
	unsigned kept = 0;

	for (struct fsd_notify_track *t = p->tracks; t < p->tracks + p->track_count; t++) {
		t->is_present &= t->seen_ms == now_ms;
		if (t->is_told && !flaps(p, t) && now_ms - t->seen_ms >= p->delay_ms)
			has_one_ended = true;
	}
	for (struct fsd_notify_track *t = p->tracks; t < p->tracks + p->track_count; t++) {
		if (has_one_ended && !t->is_present && flaps(p, t))
			t->onsets = t->lasting_onsets = 0;
		if (!flaps(p, t) && now_ms - t->seen_ms >= p->delay_ms)
			t->is_told = false;
		if (now_ms - t->seen_ms < MEMORY_DELAYS * p->delay_ms)
			p->tracks[kept++] = *t;
	}
	p->track_count = kept;
}

/* The worst problem that is present, or that has been told and has not ended. */
static enum fsd_notify_level level_of(const struct fsd_notify_policy *p)
{
	enum fsd_notify_level level = FSD_NOTIFY_OK;

	for (const struct fsd_notify_track *t = p->tracks; t < p->tracks + p->track_count; t++)
		if (t->is_present || t->is_told)
			level = MAX(level, t->key & 1 ? FSD_NOTIFY_CRITICAL : FSD_NOTIFY_WARNING);
	return level;
}

/* ---- the messages ------------------------------------------------------------------------------- */

static void adopt(struct fsd_notify_policy *p, const struct fsd_notify_told *told, uint64_t now_ms)
{
	p->serial = told->serial;
	p->told_level = told->level;
	p->told_ms = now_ms - told->age_ms; /* may wrap around: only differences are used */
	for (unsigned i = 0; told->level == FSD_NOTIFY_OK && i < p->track_count; i++)
		p->tracks[i].is_told = false;
	for (unsigned i = 0; i < told->key_count; i++) {
		struct fsd_notify_track *t = track_of(p, told->keys[i], now_ms);

		if (t)
			t->is_told = true;
	}
}

static enum fsd_notify_reason reason_of(const struct fsd_notify_policy *p,
					const struct fsd_notify_cluster_state *observed,
					uint64_t now_ms)
{
	bool is_still_bad = false, is_settled = true;

	for (const struct fsd_notify_track *t = p->tracks; t < p->tracks + p->track_count; t++) {
		if (!t->is_present)
			continue;
		if (!t->is_told && (t->has_lasted || flaps(p, t)))
			return FSD_NOTIFY_PROBLEM;
		is_still_bad |= t->is_told;
		is_settled &= t->is_told;
	}
	if (is_settled && (is_still_bad || level_of(p) == FSD_NOTIFY_OK) &&
	    MAX(level_of(p), observed->others_level) < p->told_level)
		return FSD_NOTIFY_RECOVERY;
	return is_still_bad && now_ms - p->told_ms >= FSD_DAY_MS ? FSD_NOTIFY_REMINDER
								 : FSD_NOTIFY_NOTHING;
}

enum fsd_notify_reason fsd_notify_decide(struct fsd_notify_policy *p,
					 const struct fsd_notify_cluster_state *observed,
					 uint64_t now_ms)
{
	enum fsd_notify_reason reason;

	if (observed->told.serial > p->serial)
		adopt(p, &observed->told, now_ms);
	note_absences(p, observed, now_ms);
	for (unsigned i = 0; i < observed->problem_count; i++)
		note_problem(p, &observed->problems[i], now_ms);
	end_problems(p, now_ms);
	reason = reason_of(p, observed, now_ms);
	if (!observed->problem_count && reason == FSD_NOTIFY_NOTHING)
		p->retry_ms = p->failures = 0; /* the outage may have caused the failures */
	if (reason == FSD_NOTIFY_NOTHING || now_ms < p->retry_ms || observed->other_wins)
		p->turn = FSD_NOTIFY_IDLE;
	else if (p->turn == FSD_NOTIFY_CLAIMS)
		p->turn = FSD_NOTIFY_SENDS;
	else if (!observed->other_claims)
		p->turn = FSD_NOTIFY_CLAIMS;
	return p->turn == FSD_NOTIFY_SENDS ? reason : FSD_NOTIFY_NOTHING;
}

void fsd_notify_sent(struct fsd_notify_policy *p, bool has_succeeded, uint64_t now_ms)
{
	p->turn = FSD_NOTIFY_IDLE;
	p->failures = has_succeeded ? 0 : MIN(p->failures + 1, RETRY_DELAYS_MAX);
	p->retry_ms = now_ms + p->failures * p->delay_ms;
	if (!has_succeeded)
		return;
	for (struct fsd_notify_track *t = p->tracks; t < p->tracks + p->track_count; t++)
		t->is_told |= t->is_present && !t->is_excused;
	p->serial++;
	p->told_level = level_of(p);
	p->told_ms = now_ms;
}

struct fsd_notify_told fsd_notify_last(const struct fsd_notify_policy *p, uint64_t now_ms)
{
	struct fsd_notify_told told = {.serial = p->serial,
				       .age_ms = p->told_level ? now_ms - p->told_ms : 0,
				       .level = p->told_level};

	for (unsigned i = 0; i < p->track_count; i++)
		if (p->tracks[i].is_told)
			told.keys[told.key_count++] = p->tracks[i].key;
	return told;
}
