/* Freezes the applier: it waits inside a job, so that neither files nor names change, and the host is told nothing. */
#include <unistd.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/work.h"
#include "base/wrep.h"
#include "carried.h"

#define LOOK_US 200

static bool turn(struct wrep *w, enum wrep_frost from, enum wrep_frost to)
{
	return atomic_compare_exchange_strong(&w->standing.frost, &from, to);
}

static void run(struct wrep *w, struct wrep_work *)
{
	if (wrep_is_ready(w) && turn(w, WREP_FREEZING, WREP_FROZEN))
		while (w->standing.frost == WREP_FROZEN && !wrep_stopping(w))
			usleep(LOOK_US);
}

bool wrep_freeze(struct wrep *w, unsigned timeout_ms)
{
	static const struct wrep_work_ops ops = {.name = "freeze",
						 .run = run,
						 .is_no_progress = true};
	const uint64_t until_ms = wrep_now_ms() + timeout_ms;
	struct wrep_work *work = wrep_work_make(sizeof *work, &ops);

	w->standing.frost = WREP_FREEZING;
	wrep_work_is_sweep(work);
	wrep_queue_push(w->queue, work);
	while (w->standing.frost == WREP_FREEZING && wrep_now_ms() < until_ms)
		usleep(LOOK_US);
	return !turn(w, WREP_FREEZING, WREP_THAWED);
}

void wrep_thaw(struct wrep *w)
{
	w->standing.frost = WREP_THAWED;
}
