/* How long a leader keeps leadership while other nodes ask for it. See leadership.h.
 *
 * A handover takes about 10 ms, and SQLite's busy handler then sleeps up to 100 ms more. So a tenure of 250 ms loses about a
 * fifth to that. If several nodes ask, tenures are shorter, so that each gets its turn within about half a second: a busy
 * timeout lasts seconds. On a slow network they are longer, so that a handover still pays. */
#include "daemon/leadership/leadership.h"

#define KEEP_MIN_MS 50u
#define KEEP_MAX_MS 250u
#define ROUND_MS 500u	   /* each node gets its turn within about this time */
#define MOVES_PAY 4u	   /* a tenure lasts this many times as long as a handover ... */
#define KEEP_SLOW_MS 1000u /* ... but not longer than that */
#define WRITING_MS 30u	   /* a leader that wrote within this time is writing now */
#define IN_USE_MS 1000u	   /* one that wrote within this time will probably write again */
#define LATE_MS 50u	   /* how late a program's retry and its message may be */
#define SLEEPS_MS 150u	   /* the longest sleep of SQLite's busy handler, plus LATE_MS */
#define SLEEPS_LONG_MS 300u
#define EARLY_MS 150u /* a handover begins this long before a program wakes */
#define BUSY_MIN_MS 10u
#define BUSY_MAX_MS 250u
#define PATIENCE_MAX_MS 100u

static uint64_t later(uint64_t a, uint64_t b)
{
	return a > b ? a : b;
}

static unsigned within(uint64_t value, unsigned min, unsigned max)
{
	return value < min ? min : value > max ? max : (unsigned)value;
}

static uint64_t ends_ms(const struct fsd_asker *a)
{
	return a->asked_ms + a->pause_ms + LATE_MS;
}

unsigned fsd_askers_prune(struct fsd_asker *askers, unsigned count, uint64_t now_ms)
{
	unsigned left = 0;

	for (unsigned i = 0; i < count; i++)
		if (now_ms < ends_ms(&askers[i]))
			askers[left++] = askers[i];
	return left;
}

/* How long a leader keeps leadership while `askers` nodes want it, from the beginning of its tenure. */
static unsigned keeps_ms(const struct fsd_tenure *t, unsigned askers, uint64_t now_ms)
{
	unsigned turn = within(ROUND_MS / askers, KEEP_MIN_MS, KEEP_MAX_MS);

	if (now_ms - t->wrote_ms >= WRITING_MS)
		return KEEP_MIN_MS;
	return (unsigned)later(turn, within((uint64_t)t->move_ms * MOVES_PAY, 0, KEEP_SLOW_MS));
}

/* The time before which the leader does not hand over; 0: it may at once.
 *
 * The program for which this node became the leader may sleep for 100 ms. So the node waits for that even if another program
 * has written, or the first one might never get its turn. */
static uint64_t keeps_until(const struct fsd_tenure *t, unsigned askers, uint64_t now_ms)
{
	const uint64_t slept_ms = t->expects_until_ms ? t->since_ms + SLEEPS_MS : 0;

	return later(slept_ms, t->wrote_ms < t->since_ms
				       ? t->expects_until_ms
				       : t->since_ms + keeps_ms(t, askers, now_ms));
}

/* Should the request be ignored, because its program has tried only once while applications here write? It may have given
 * up. */
static bool is_stray(const struct fsd_tenure *t, const struct fsd_asker *a, uint64_t now_ms)
{
	return a->attempts < 2 && t->wrote_ms && now_ms - t->wrote_ms < IN_USE_MS;
}

/* The earliest time at which `a` may get leadership. While applications here write, a program that sleeps for long gets it
 * only just before it wakes, because nobody could write meanwhile. Its `pause_ms` is a little more than its last sleep
 * (wish.c). */
static uint64_t not_before(const struct fsd_tenure *t, const struct fsd_asker *a, uint64_t now_ms)
{
	const bool sleeps = a->attempts != FSD_WAITS && a->pause_ms > SLEEPS_LONG_MS;

	if (!sleeps || !t->wrote_ms || now_ms - t->wrote_ms >= IN_USE_MS)
		return a->not_before_ms;
	return later(a->not_before_ms, a->asked_ms + a->pause_ms -
					       within(a->pause_ms / 5, 0, FSD_LATER_MS) - EARLY_MS);
}

/* The node that has waited longest, of those that may get leadership now; or NULL. */
static const struct fsd_asker *who_waits_longest(const struct fsd_tenure *t,
						 const struct fsd_asker *askers, unsigned count,
						 uint64_t now_ms)
{
	const struct fsd_asker *first = NULL;

	for (unsigned i = 0; i < count; i++)
		if (now_ms >= not_before(t, &askers[i], now_ms) &&
		    !is_stray(t, &askers[i], now_ms) &&
		    (!first || askers[i].since_ms < first->since_ms))
			first = &askers[i];
	return first;
}

/* The next time at which a postponed request becomes due, or FSD_NEVER. */
static uint64_t next_chance(const struct fsd_tenure *t, const struct fsd_asker *askers,
			    unsigned count, uint64_t now_ms)
{
	uint64_t next = FSD_NEVER;

	for (unsigned i = 0; i < count; i++) {
		const uint64_t at = not_before(t, &askers[i], now_ms);

		if (now_ms < at && at < next)
			next = at;
	}
	return next;
}

struct fsd_verdict fsd_tenure_judge(const struct fsd_tenure *t, const struct fsd_asker *askers,
				    unsigned count, uint64_t now_ms)
{
	const struct fsd_asker *to;
	uint64_t until;

	if (!count)
		return (struct fsd_verdict){.until_ms = FSD_NEVER};
	if (now_ms < t->pinned_until_ms)
		return (struct fsd_verdict){.answer = FSD_ANSWER_PINNED,
					    .until_ms = t->pinned_until_ms};
	if (now_ms < t->not_before_ms)
		return (struct fsd_verdict){.answer = t->why_not, .until_ms = t->not_before_ms};
	until = keeps_until(t, count, now_ms);
	if (now_ms < until)
		return (struct fsd_verdict){.answer = FSD_ANSWER_IN_USE, .until_ms = until};
	to = who_waits_longest(t, askers, count, now_ms);
	return (struct fsd_verdict){.to = to,
				    .answer = to ? FSD_ANSWER_GIVES : FSD_ANSWER_IN_USE,
				    .until_ms =
					    to ? now_ms : next_chance(t, askers, count, now_ms)};
}

void fsd_tenure_busy(struct fsd_tenure *t, uint64_t since_ms, uint64_t now_ms)
{
	/* The pause grows with the time since the first attempt, because each attempt holds up the writers of other
	 * databases. */
	t->not_before_ms = now_ms + within((now_ms - since_ms) / 2, BUSY_MIN_MS, BUSY_MAX_MS);
	t->why_not = FSD_ANSWER_TRANSACTION;
}

unsigned fsd_tenure_patience(uint64_t since_ms, uint64_t now_ms)
{
	return within((now_ms - since_ms) / 4, BUSY_MIN_MS, PATIENCE_MAX_MS);
}

const char *fsd_answer_words(enum fsd_answer answer)
{
	static const char *const words[FSD_ANSWERS] = {
		[FSD_ANSWER_NONE] = "no answer yet",
		[FSD_ANSWER_GIVES] = "the leader hands over",
		[FSD_ANSWER_PINNED] = "'dqlitefs transfer' has pinned leadership for a while",
		[FSD_ANSWER_IN_USE] = "applications write on the leader",
		[FSD_ANSWER_TRANSACTION] = "a transaction is open on the leader",
		[FSD_ANSWER_CANNOT_SERVE] = "this node's files are behind, or its disk is full",
		[FSD_ANSWER_DRAINED] = "this node is drained",
		[FSD_ANSWER_UNMOUNTED] = "this node is unmounted",
		[FSD_ANSWER_NO_VOTE] =
			"this node is a standby, and cannot become the leader (--role=standby)",
		[FSD_ANSWER_NO_LEADER] = "there is no leader: 'dqlitefs status' shows why",
		[FSD_ANSWER_OFF] = "the leader was mounted without --follow-writer=on, or with off",
	};

	return answer < FSD_ANSWERS ? words[answer] : words[FSD_ANSWER_NONE];
}
