/* Each stage has two counters, as in sleepable RCU. New requests count in the current one. A tick switches to the
 * other counter once that is empty, so whatever remains in the previous counter began before the last switch.
 */
#include "ops/inflight.h"

#include <stdatomic.h>

static struct stage {
	_Atomic unsigned current;
	_Atomic unsigned counts[2];
	unsigned ticks; /* since the last switch; belongs to the thread that ticks */
} stages[FSD_STAGES];

unsigned fsd_inflight_begin(enum fsd_stage stage)
{
	struct stage *s = &stages[stage];
	const unsigned ticket = atomic_load_explicit(&s->current, memory_order_relaxed);

	atomic_fetch_add_explicit(&s->counts[ticket], 1, memory_order_relaxed);
	return ticket;
}

void fsd_inflight_end(enum fsd_stage stage, unsigned ticket)
{
	atomic_fetch_sub_explicit(&stages[stage].counts[ticket], 1, memory_order_relaxed);
}

unsigned fsd_inflight_tick(enum fsd_stage stage)
{
	struct stage *s = &stages[stage];
	const unsigned previous = !atomic_load(&s->current);

	if (atomic_load(&s->counts[previous]))
		return ++s->ticks;
	atomic_store(&s->current, previous);
	s->ticks = 0;
	return 0;
}
