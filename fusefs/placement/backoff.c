#include "placement/backoff.h"

struct delay {
	uint64_t first_ms, max_ms;
};

static const struct delay restart = {500, FSD_RESTART_MAX_MS}, decline = {10000, 300000};

static uint64_t delay_ms(const struct delay *delay, unsigned step)
{
	uint64_t ms = step ? delay->first_ms : 0;

	for (unsigned i = 1; i < step && ms < delay->max_ms; i++)
		ms *= 2;
	return ms < delay->max_ms ? ms : delay->max_ms;
}

uint64_t fsd_backoff_rest_ms(unsigned turns)
{
	return delay_ms(&decline, turns);
}

bool fsd_backoff_is_at_limit(const struct fsd_backoff *b)
{
	return b->limit && b->failures >= b->limit;
}

void fsd_backoff_fail(struct fsd_backoff *b, uint64_t now_ms)
{
	b->calm_since_ms = 0;
	b->restart_ms = now_ms + delay_ms(&restart, b->failures);
	b->failures++;
	if (!fsd_backoff_is_at_limit(b))
		return;
	b->turns += b->failures == b->limit;
	b->yielded_ms = now_ms;
	b->declines_until_ms = now_ms + fsd_backoff_rest_ms(b->turns);
}

void fsd_backoff_time_out(struct fsd_backoff *b, uint64_t now_ms)
{
	if (b->failures + 1 < b->limit)
		b->failures = b->limit - 1;
	fsd_backoff_fail(b, now_ms);
}

bool fsd_backoff_part_is_at_limit(const struct fsd_backoff *b)
{
	return b->limit && b->part_failures >= b->limit;
}

void fsd_backoff_fail_part(struct fsd_backoff *b, bool is_overdue, uint64_t now_ms)
{
	b->calm_since_ms = 0;
	if (is_overdue && b->part_failures + 1 < b->limit)
		b->part_failures = b->limit - 1;
	b->part_failures++;
	if (fsd_backoff_part_is_at_limit(b))
		b->yielded_ms = now_ms;
}

void fsd_backoff_stand_by(struct fsd_backoff *b)
{
	if (!fsd_backoff_is_at_limit(b))
		return;
	b->failures = 0;
	b->restart_ms = 0;
}

void fsd_backoff_wake(struct fsd_backoff *b)
{
	b->restart_ms = b->declines_until_ms = 0;
}

void fsd_backoff_observe(struct fsd_backoff *b, bool is_calm, uint64_t now_ms)
{
	if (!is_calm)
		b->calm_since_ms = 0;
	else if (!b->calm_since_ms)
		b->calm_since_ms = now_ms;
	else if (now_ms - b->calm_since_ms >= FSD_CALM_MS)
		*b = (struct fsd_backoff){.limit = b->limit, .yielded_ms = b->yielded_ms};
}

uint32_t fsd_backoff_yielded_ago_s(const struct fsd_backoff *b, uint64_t now_ms)
{
	return b->yielded_ms ? (uint32_t)((now_ms - b->yielded_ms) / 1000) : UINT32_MAX;
}
