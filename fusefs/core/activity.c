/* See activity.h. The readers count, so that busy writers only read a shared cache line. */
#include "core/activity.h"

#include <stdatomic.h>

static _Atomic bool was_written;
static _Atomic uint64_t count;

void fsd_activity_note(void)
{
	if (!atomic_load_explicit(&was_written, memory_order_relaxed))
		was_written = true;
}

uint64_t fsd_activity(void)
{
	if (atomic_exchange(&was_written, false))
		count++;
	return atomic_load(&count);
}
