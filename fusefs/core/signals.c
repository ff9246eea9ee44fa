/* See signals.h. Two sources tell of a signal: the kernel's interrupt, and /proc, which shows no other pid namespace. */
#include "core/signals.h"

#include <pthread.h>
#include "guarded.h"
#include "node/process.h"
#include "scope.h"

#define SIGNAL_STAYS_MS 60
#define EARLY_INTERRUPTS 256

static struct {
	pthread_mutex_t lock; /* a leaf */
	LIST_HEAD(, fsd_pend) list GUARDED_BY(lock);
	/* A ring of the interrupts that found no request: one may overtake its request. */
	uint64_t early[EARLY_INTERRUPTS] GUARDED_BY(lock);
	unsigned early_count GUARDED_BY(lock);
} listeners = {.lock = PTHREAD_MUTEX_INITIALIZER};

void fsd_signals_interrupt(uint64_t unique)
{
	struct fsd_pend *pend;

	LOCK_SCOPE(listeners.lock);
	LIST_FOREACH(pend, &listeners.list, flock.unseen)
		if (pend->flock.unique == unique)
			break;
	if (pend)
		pend->flock.is_interrupted = true;
	else
		listeners.early[listeners.early_count++ % EARLY_INTERRUPTS] = unique;
}

void fsd_signals_listen(struct fsd_pend *pend)
{
	if (pend->flock.unique)
		return;
	pend->flock.unique = fuse_req_unique(pend->req);
	if (!pend->flock.unique)
		return;
	LOCK_SCOPE(listeners.lock);
	LIST_INSERT_HEAD(&listeners.list, pend, flock.unseen);
	for (unsigned i = 0; i < EARLY_INTERRUPTS; i++)
		if (listeners.early[i] == pend->flock.unique)
			pend->flock.is_interrupted = true;
}

void fsd_signals_end(struct fsd_pend *pend)
{
	if (!pend->flock.unique)
		return;
	LOCK_SCOPE(listeners.lock);
	LIST_REMOVE(pend, flock.unseen);
	pend->flock.unique = 0;
}

/* The kernel restarts a lock call that gets EINTR, and the application sees errno 512 if its thread has no signal to handle
 * after all. A signal to a process goes to the main thread if that can take it. So it counts for another thread only when
 * it stays pending. The kernel's interrupt leaves no such doubt. */
bool fsd_signals_has(struct fsd_pend *pend)
{
	const uint64_t now_ms = rlog_clock_ms();

	if (pend->flock.is_interrupted)
		return true;
	if (!fsd_process_has_signal(pend->tid)) {
		pend->flock.signal_ms = 0;
		return false;
	}
	if (!pend->flock.signal_ms)
		pend->flock.signal_ms = now_ms;
	return fsd_process_of(pend->tid) == pend->tid ||
	       now_ms >= pend->flock.signal_ms + SIGNAL_STAYS_MS;
}
