/* Limits how often a log line or an event is written. [any thread, any lock] */
#ifndef RAFTLOG_ALLOWANCE_H
#define RAFTLOG_ALLOWANCE_H

#include <stdatomic.h>
#include <stdint.h>

/* Zero it before its first use, or to start afresh. */
struct rlog_allowance {
	_Atomic uint64_t until_ms; /* the end of the current period */
	_Atomic unsigned used;
	_Atomic unsigned held_back;
};

#define RLOG_MINUTE_MS 60000
#define RLOG_LEAD_LINES 40 /* lines a minute about changes of leadership */

/* Returns whether one more line may be written: at most `lines` in a period, which begins with its first line. Threads that
 * meet at the start of a period may get one line more or less. */
static inline bool rlog_allowance_take(struct rlog_allowance *a, uint64_t now_ms, unsigned lines,
				       uint64_t period_ms)
{
	uint64_t until_ms = atomic_load(&a->until_ms);

	if (now_ms >= until_ms &&
	    atomic_compare_exchange_strong(&a->until_ms, &until_ms, now_ms + period_ms)) {
		atomic_store(&a->used, 1);
		return true;
	}
	if (atomic_fetch_add(&a->used, 1) < lines)
		return true;
	atomic_fetch_add(&a->held_back, 1);
	return false;
}

/* Returns how many lines were refused since the last call. */
static inline unsigned rlog_allowance_held_back(struct rlog_allowance *a)
{
	return atomic_exchange(&a->held_back, 0);
}

#endif
