#include "supervise/health.h"

#include "raftlog.h"

#define START_INTERVAL_MS 1000

struct fsd_run_health fsd_run_health_begin(const struct fsd_run_health_options *options)
{
	const uint64_t now_ms = rlog_clock_ms();

	return (struct fsd_run_health){.options = options,
				       .counts_from_ms = now_ms + options->start_period_ms,
				       .last_ms = now_ms,
				       .has_passed = !options->argv};
}

static bool is_due(const struct fsd_run_health *h, uint64_t now_ms)
{
	return now_ms - h->last_ms >= h->options->interval_ms ||
	       (now_ms < h->counts_from_ms && now_ms - h->last_ms >= START_INTERVAL_MS);
}

/* A check has ended. `cause` is NULL if it has passed. */
static const char *judge(struct fsd_run_health *h, const char *cause, uint64_t now_ms)
{
	if (!cause) {
		h->has_passed = true;
		h->counts_from_ms = 0;
		h->misses = 0;
	} else if (h->last_ms >= h->counts_from_ms) {
		h->misses++;
	}
	h->last_ms = now_ms;
	return h->misses >= h->options->retries ? cause : NULL;
}

const char *fsd_run_health_advance(struct fsd_run_health *h, struct fsd_run_processes *p)
{
	const struct fsd_run_child check = p->check;
	const uint64_t now_ms = rlog_clock_ms();

	if (!check.group) {
		if (!h->options->argv || !is_due(h, now_ms))
			return NULL;
		h->last_ms = now_ms;
		if (fsd_run_spawn(p, &p->check, h->options->argv))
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
