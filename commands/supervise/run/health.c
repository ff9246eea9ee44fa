#include "supervise/run/health.h"

#include <string.h>
#include <sys/param.h>
#include "base/strv.h"
#include "client/cli.h"
#include "raftlog.h"

#define START_PAUSE_MIN_MS 25
#define START_PAUSE_MAX_MS 1000
#define BLANKS " \t\r\n"

/* Is the JSON a program with its arguments? Docker's form, which begins with "CMD", is not. */
static bool is_list_of_words(const json_t *list)
{
	const char *first = json_string_value(json_array_get(list, 0));

	for (size_t i = 0; i < json_array_size(list); i++)
		if (!json_is_string(json_array_get(list, i)))
			return false;
	return first && first[0] && strcmp(first, "CMD") != 0 && strcmp(first, "CMD-SHELL") != 0;
}

const char **fsd_run_health_parse(const char *command)
{
	const char *text = command + strspn(command, BLANKS);
	/* A JSON array runs without a shell, which some images lack. The shell's own `[` is followed by a blank. */
	json_auto_t *list = text[0] == '[' ? json_loads(text, 0, NULL) : NULL;

	if (is_list_of_words(list))
		return fsd_strv_of_json(list);
	if (!list && (text[0] != '[' || strchr("[" BLANKS, text[1])))
		return fsd_strv_concat(FSD_STRV("/bin/sh", "-c", text), NULL);
	fsd_complain("--health %s: give a shell command, or a program and its arguments as a JSON "
		     "array of strings, such as [\"/app\", \"ping\"]",
		     text);
	return NULL;
}

struct fsd_run_health fsd_run_health_begin(const struct fsd_run_health_options *options)
{
	const uint64_t now_ms = rlog_clock_ms();

	return (struct fsd_run_health){.options = options,
				       .began_ms = now_ms,
				       .counts_from_ms = now_ms + options->start_period_ms,
				       .last_ms = now_ms,
				       .heard_ms = now_ms,
				       .has_passed = !options->argv};
}

void fsd_run_health_excuse(struct fsd_run_health *h, bool may_extend)
{
	if (h->counts_from_ms)
		return;
	h->began_ms = rlog_clock_ms();
	h->counts_from_ms = h->began_ms + h->options->start_period_ms;
	h->last_ms = MAX(h->last_ms, h->began_ms);
	h->is_fixed = !may_extend;
	h->misses = 0;
}

void fsd_run_health_observe(struct fsd_run_health *h, uint64_t activity)
{
	const uint64_t now_ms = rlog_clock_ms();
	const uint64_t until_ms = MIN(now_ms + h->options->start_period_ms,
				      h->began_ms + h->options->start_period_max_ms);

	if (!h->has_passed && !h->is_fixed && activity != h->activity && now_ms < until_ms) {
		h->counts_from_ms = until_ms;
		h->misses = 0;
	}
	h->activity = activity;
}

/* The pause between checks. In the start period it grows with the instance's age, so a success is seen at most a tenth too late. */
static uint64_t pause_ms(const struct fsd_run_health *h, uint64_t now_ms)
{
	const uint64_t ms =
		MIN(MAX((h->last_ms - h->began_ms) / 10, START_PAUSE_MIN_MS), START_PAUSE_MAX_MS);

	return now_ms < h->counts_from_ms ? MIN(ms, h->options->interval_ms)
					  : h->options->interval_ms;
}

uint64_t fsd_run_health_wait_ms(const struct fsd_run_health *h, const struct fsd_run_processes *p)
{
	const uint64_t now_ms = rlog_clock_ms();
	uint64_t due_ms;

	if (!h->options->argv)
		return UINT64_MAX;
	due_ms = h->last_ms + (p->check.group ? h->options->timeout_ms : pause_ms(h, now_ms));
	return due_ms > now_ms ? due_ms - now_ms : 0;
}

/* Counts a check that has ended; `cause` is NULL if it has passed. Returns `cause` if too many have failed in a row, else
 * NULL. */
static const char *judge(struct fsd_run_health *h, const char *cause, uint64_t now_ms)
{
	if (!cause) {
		h->has_passed = true;
		h->passed_ms = h->last_ms;
		h->counts_from_ms = 0;
		h->misses = 0;
	} else if (h->last_ms >= h->counts_from_ms) {
		h->misses++;
	} else {
		h->has_passed = false;
	}
	h->last_ms = now_ms;
	return h->misses >= h->options->retries ? cause : NULL;
}

const char *fsd_run_health_advance(struct fsd_run_health *h, struct fsd_run_processes *p)
{
	const struct fsd_run_child check = p->check;
	const uint64_t now_ms = rlog_clock_ms();

	if (!check.group) {
		if (fsd_run_health_wait_ms(h, p))
			return NULL;
		h->last_ms = now_ms;
		p->mutes_check =
			now_ms < h->counts_from_ms && now_ms - h->heard_ms < START_PAUSE_MAX_MS;
		if (!p->mutes_check)
			h->heard_ms = now_ms;
		if (fsd_run_spawn(p, &p->check, (char *const *)h->options->argv))
			return NULL;
		return judge(h, "its health check could not start", now_ms);
	}
	if (check.pid && now_ms - h->last_ms < h->options->timeout_ms)
		return NULL;
	fsd_run_kill_check(p);
	if (check.pid)
		return judge(h, "its health check timed out", now_ms);
	return judge(h, check.code ? "its health check failed" : NULL, now_ms);
}
