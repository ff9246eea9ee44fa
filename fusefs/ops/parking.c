/* Each round reads from /proc whether the calling threads have a signal to handle. While nothing is parked there are no
 * rounds.
 *
 * The kernel's interrupts do not tell whether a signal is fatal, and only the patched libfuse reports them. So they serve
 * only where /proc cannot help and no deadline ends the wait: see flock.c.
 */
#include "ops/parking.h"

#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include "guarded.h"
#include "node/process.h"
#include "node/task.h"
#include "ops/pending.h"

#define GIVEN_UP 32
#define GIVEN_UP_MS 1000
#define EARLY_INTERRUPTS 256

struct given_up {
	pid_t tid;
	const struct fsd_wait *wait;
	uint64_t at_ms;
};

struct fsd_parking {
	struct fsd_task task;
	pthread_mutex_t lock; /* a leaf; the pends' `wait` is written under it */
	TAILQ_HEAD(, fsd_pend) queue GUARDED_BY(lock);
	unsigned count GUARDED_BY(lock);
	bool is_stopped GUARDED_BY(lock);
	struct given_up given_up[GIVEN_UP] GUARDED_BY(lock); /* a ring */
	unsigned given_up_count GUARDED_BY(lock);
	/* A ring of the interrupts that found no parked request: one may overtake its request. */
	uint64_t early[EARLY_INTERRUPTS] GUARDED_BY(lock);
	unsigned early_count GUARDED_BY(lock);
	_Atomic uint64_t looks;
	_Atomic uint64_t given_up_ms; /* the latest; 0: never */
};

/* No other thread knows it yet. */
struct fsd_parking *fsd_parking_new(void) UNCHECKED
{
	struct fsd_parking *p = calloc(1, sizeof(*p));

	if (!p)
		return NULL;
	pthread_mutex_init(&p->lock, NULL);
	TAILQ_INIT(&p->queue);
	return p;
}

bool fsd_park(struct fsd_pend *pend, const struct fsd_wait *wait)
{
	struct fsd_parking *p = pend->fs->parking;
	bool parks;

	pthread_mutex_lock(&p->lock);
	parks = !p->is_stopped;
	if (parks) {
		pend->wait = wait;
		TAILQ_INSERT_TAIL(&p->queue, pend, parked);
		p->count++;
		for (unsigned i = 0; pend->unique && i < EARLY_INTERRUPTS; i++)
			if (p->early[i] == pend->unique)
				pend->is_interrupted = true;
	}
	pthread_mutex_unlock(&p->lock);
	fsd_task_schedule(&p->task, wait->first_ms);
	return parks;
}

void fsd_op_interrupt(void *fs, uint64_t unique)
{
	struct fsd_parking *p = ((struct fsd *)fs)->parking;
	struct fsd_pend *pend;

	pthread_mutex_lock(&p->lock);
	TAILQ_FOREACH(pend, &p->queue, parked)
		if (pend->unique == unique)
			break;
	if (pend)
		pend->is_interrupted = true;
	else
		p->early[p->early_count++ % EARLY_INTERRUPTS] = unique;
	pthread_mutex_unlock(&p->lock);
}

void fsd_parking_look(struct fsd *fs)
{
	fs->parking->looks++;
	fsd_task_schedule(&fs->parking->task, 0);
}

uint64_t fsd_parking_looks(const struct fsd *fs)
{
	return fs->parking->looks;
}

void fsd_unpark(struct fsd_pend *pend)
{
	struct fsd_parking *p = pend->fs->parking;

	if (!pend->wait) /* only its owner parks and unparks a request */
		return;
	pthread_mutex_lock(&p->lock);
	pend->wait = NULL;
	TAILQ_REMOVE(&p->queue, pend, parked);
	p->count--;
	pthread_mutex_unlock(&p->lock);
}

static bool is_interrupted(const struct fsd_pend *pend, const struct fsd_wait *wait)
{
	return wait->outlasts_signals && wait->outlasts_signals(pend)
		       ? fsd_process_is_killed(pend->tid)
		       : fsd_process_has_signal(pend->tid);
}

/* The queue rotates, so requests may come and go meanwhile. Returns the delay until the next round. */
static int make_round(struct fsd_parking *p, bool is_last)
{
	struct fsd_round round = {.now_ms = rlog_clock_ms(), .is_last = is_last};
	int delay_ms = FSD_TASK_IDLE;

	pthread_mutex_lock(&p->lock);
	p->is_stopped = is_last;
	for (unsigned left = p->count; left && p->count; left--) {
		struct fsd_pend *pend = fsd_pend_ref(TAILQ_FIRST(&p->queue));
		const struct fsd_wait *wait = pend->wait;
		int result;

		TAILQ_REMOVE(&p->queue, pend, parked);
		TAILQ_INSERT_TAIL(&p->queue, pend, parked);
		pthread_mutex_unlock(&p->lock);
		result = wait->check(pend, &round);
		if (is_interrupted(pend, wait))
			result = -EINTR;
		if (result != WREP_PENDING)
			wait->resume(pend, result);
		if (delay_ms == FSD_TASK_IDLE || wait->every_ms < delay_ms)
			delay_ms = wait->every_ms;
		fsd_pend_unref(pend);
		pthread_mutex_lock(&p->lock);
	}
	pthread_mutex_unlock(&p->lock);
	return delay_ms;
}

static int run(void *parking)
{
	return make_round(parking, false);
}

void fsd_parking_start(struct fsd *fs)
{
	fsd_task_start(&fs->parking->task, FSD_ON_WORKER, run, fs->parking, 0);
}

void fsd_parking_stop(struct fsd *fs)
{
	fsd_task_stop(&fs->parking->task);
	make_round(fs->parking, true);
}

void fsd_parking_give_up(const struct fsd_pend *pend, const struct fsd_wait *wait)
{
	struct fsd_parking *p = pend->fs->parking;
	const uint64_t now_ms = rlog_clock_ms();

	if (!pend->tid) /* of a pid namespace that the daemon does not see: it may be anybody */
		return;
	pthread_mutex_lock(&p->lock);
	p->given_up[p->given_up_count++ % GIVEN_UP] = (struct given_up){pend->tid, wait, now_ms};
	p->given_up_ms = now_ms;
	pthread_mutex_unlock(&p->lock);
}

bool fsd_parking_gave_up(const struct fsd_pend *pend, const struct fsd_wait *wait,
			 uint64_t since_ms)
{
	struct fsd_parking *p = pend->fs->parking;
	const uint64_t last_ms = p->given_up_ms, now_ms = last_ms ? rlog_clock_ms() : 0;
	bool has = false;

	if (!last_ms || now_ms >= last_ms + GIVEN_UP_MS)
		return false;
	pthread_mutex_lock(&p->lock);
	for (const struct given_up *g = p->given_up; g < p->given_up + GIVEN_UP; g++)
		has |= g->tid == pend->tid && g->wait == wait && g->at_ms >= since_ms &&
		       now_ms < g->at_ms + GIVEN_UP_MS;
	pthread_mutex_unlock(&p->lock);
	return has;
}
