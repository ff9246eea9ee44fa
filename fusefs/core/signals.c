/* See signals.h. Two sources tell of a signal: the kernel's interrupt, and /proc, which shows no other pid namespace. */
#include "core/signals.h"

#include <errno.h>
#include <pthread.h>
#include <sys/param.h>
#include "base/log.h"
#include "base/process.h"
#include "core/handle.h"
#include "guarded.h"
#include "mount/connection.h"
#include "mount/kernel.h"
#include "scope.h"

#define PATIENCE_STEP_MS 50U
#define PATIENCE_MAX_MS 1000U
#define EARLY_INTERRUPTS 256
#define LAST_ATTEMPT_S 5U /* is left of the kernel's request timeout when a wait ends */

static _Atomic unsigned request_timeout_s; /* or 0 */
static _Atomic bool withdraws_locks;
static _Atomic unsigned withdrawn_count;

static struct {
	pthread_mutex_t lock; /* a leaf */
	LIST_HEAD(, fsd_pend) list GUARDED_BY(lock);
	/* A ring of the interrupts that found no request: one may overtake its request. */
	uint64_t early[EARLY_INTERRUPTS] GUARDED_BY(lock);
	unsigned early_count GUARDED_BY(lock);
} listeners = {.lock = PTHREAD_MUTEX_INITIALIZER};

void fsd_signals_init(struct fuse_conn_info *conn)
{
	request_timeout_s = fsd_kernel_request_timeout_s();
#if FUSE_VERSION >= 318
	conn->request_timeout = (uint16_t)request_timeout_s;
#endif
}

/* The kernel's timeout runs on through a reload. */
static uint64_t first_arrival_ms(const struct fsd_pend *pend)
{
	return pend->flock.held_since_ms ? pend->flock.held_since_ms : pend->request.arrived_ms;
}

bool fsd_signals_is_overdue(const struct fsd_pend *pend)
{
	return request_timeout_s && rlog_clock_ms() - first_arrival_ms(pend) >=
					    1000ULL * (request_timeout_s - LAST_ATTEMPT_S);
}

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
	if (pend->flock.listens)
		return;
	pend->flock.listens = true;
	pend->flock.unique = fuse_req_unique(pend->req);
	if (!pend->flock.unique)
		return;
	LOCK_SCOPE(listeners.lock);
	LIST_INSERT_HEAD(&listeners.list, pend, flock.unseen);
	for (unsigned i = 0; i < EARLY_INTERRUPTS; i++)
		if (listeners.early[i] == pend->flock.unique)
			pend->flock.is_interrupted = true;
}

/* Doubles the time for which the handle's next lock call ignores signals, after one has ended with -EINTR; any other result
 * resets it. A restarted call asks the cluster from the beginning, so under a fast timer it would never get even a free
 * lock. */
static void adjust_patience(struct fsd_handle *handle, int result)
{
	const unsigned longer_ms = 2 * handle->lock_patience_ms + PATIENCE_STEP_MS;

	if (handle->opener == FSD_BY_APPLICATION)
		handle->lock_patience_ms = result == -EINTR ? MIN(longer_ms, PATIENCE_MAX_MS) : 0;
}

int fsd_signals_end(struct fsd_pend *pend, int result)
{
	static struct fsd_log_limit limit;

	if (!pend->flock.listens)
		return result;
	pend->flock.listens = false;
	if (pend->flock.unique) {
		LOCK_SCOPE(listeners.lock);
		LIST_REMOVE(pend, flock.unseen);
	}
	if (pend->flock.has_ended_wait && (result == -EROFS || result == -ESTALE))
		result = -EINTR; /* those are the results of a last attempt */
	if (result == -EINTR && fsd_signals_is_overdue(pend)) {
		result = -ENOLCK;
		fsd_log_limited(
			&limit, 'W',
			"a lock call fails with ENOLCK, because the kernel would abort the "
			"mount if it waited longer: set the sysctls fs.fuse.*_request_timeout "
			"to 0, and mount again timeout_s=%u thread=%d",
			request_timeout_s, pend->tid);
	}
	if (pend->flock.is_withdrawn && result == -EINTR)
		return result;
	withdrawn_count -= pend->flock.is_withdrawn;
	pend->flock.is_withdrawn = false;
	adjust_patience(pend->handle, result);
	return result;
}

/* Is it certain that the caller of a lock request has a signal? The kernel turns the EINTR of a lock call into a restart,
 * and a thread without a signal would see that as errno 512. Its interrupt is proof. Over io_uring it sends none for a
 * signal that came before the request left. */
static bool is_interrupted(struct fsd_pend *pend)
{
#ifndef FUSE_HAS_INTERRUPT_OP
	if (fuse_req_interrupted(pend->req))
		return true;
#endif
	return pend->flock.is_interrupted || fsd_process_has_signal(pend->tid);
}

void fsd_signals_withdraw_locks(bool on)
{
	LOCK_SCOPE(listeners.lock);

	withdraws_locks = on;
}

bool fsd_signals_have_withdrawn(void)
{
	return withdrawn_count;
}

static bool is_withdrawn(struct fsd_pend *pend)
{
	if (withdraws_locks && pend->flock.listens && pend->handle->opener == FSD_BY_APPLICATION) {
		LOCK_SCOPE(listeners.lock);
		if (withdraws_locks && !pend->flock.is_withdrawn) {
			pend->flock.is_withdrawn = pend->flock.has_ended_wait = true;
			withdrawn_count++;
		}
	}
	return pend->flock.is_withdrawn;
}

void fsd_signals_reply(struct fsd_pend *pend, int result)
{
	if (!pend->flock.is_withdrawn)
		fuse_reply_err(pend->req, -result);
	else if (fsd_connection_put_back(pend->fs, pend->req, first_arrival_ms(pend),
					 pend->flock.is_interrupted))
		fuse_reply_err(pend->req, ENOLCK);
	withdrawn_count -= pend->flock.is_withdrawn;
}

bool fsd_signals_has(struct fsd_pend *pend)
{
	if (is_withdrawn(pend))
		return true;
	if (!pend->flock.listens ||
	    rlog_clock_ms() < pend->request.arrived_ms + pend->handle->lock_patience_ms)
		return fsd_process_has_fatal_signal(pend->tid);
	if (is_interrupted(pend) || fsd_signals_is_overdue(pend))
		pend->flock.has_ended_wait = true;
	return pend->flock.has_ended_wait;
}
