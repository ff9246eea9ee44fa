/* The timer keeps the waiting tasks in the order of their times. It runs those that cannot block, and moves the others
 * to the workers' queue. Whenever that queue holds more tasks than there are idle workers, the timer adds a worker, so
 * a blocked task delays no other. The pool thus never has more threads than there are tasks.
 *
 * Only the timer adds workers: a thread inherits the CPU affinity of its creator, and request threads are pinned.
 */
#include "base/task.h"

#include <assert.h>
#include <pthread.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include "clock.h"
#include "guarded.h"

/* Three tasks may block until another task has run: the listener for lock calls, the cleaner of refused writes, and the
 * test open of a database. With one worker more, the daemon works even if it can never create another thread. */
#define FIRST_WORKERS 4
#define NEVER UINT64_MAX
#define EARLY_NS (50 * RLOG_NS_PER_MS)
#define LATE_NS (100 * RLOG_NS_PER_MS)

TAILQ_HEAD(task_list, fsd_task);

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf */
static pthread_cond_t timer_wakes = PTHREAD_COND_INITIALIZER;
static pthread_cond_t worker_wakes = PTHREAD_COND_INITIALIZER;
static pthread_cond_t stopped = PTHREAD_COND_INITIALIZER;
static struct task_list timed GUARDED_BY(lock) = TAILQ_HEAD_INITIALIZER(timed);
static struct task_list ready GUARDED_BY(lock) = TAILQ_HEAD_INITIALIZER(ready);
static int spare_workers GUARDED_BY(lock); /* idle workers, less the tasks in `ready` */
static uint64_t first_beat_ns GUARDED_BY(lock);

static uint64_t time_after(int delay_ms)
{
	if (delay_ms <= 0)
		return delay_ms ? NEVER : 0;
	return rlog_clock_ns() + (uint64_t)delay_ms * RLOG_NS_PER_MS;
}

/* The time of a task's next run. Periods of whole seconds end on a common beat, so that an idle daemon wakes once for all of them.
 * A task that is on the beat stays there, and runs early by the little that its last run took. Any other runs a little late, until it
 * has reached the beat. */
static uint64_t time_of_next(int delay_ms) REQUIRES(lock)
{
	const uint64_t due_ns = time_after(delay_ms);
	const uint64_t past_ns = (due_ns - first_beat_ns) % RLOG_NS_PER_S;

	if (delay_ms <= 0 || delay_ms % 1000)
		return due_ns;
	if (past_ns < EARLY_NS)
		return due_ns - past_ns;
	return due_ns + MIN(RLOG_NS_PER_S - past_ns, LATE_NS);
}

/* Put a task that is in no list where its time belongs. */
static void enlist(struct fsd_task *task) REQUIRES(lock)
{
	struct fsd_task *before = TAILQ_LAST(&timed, task_list);

	task->state = FSD_TASK_WAITS;
	if (task->due_ns == NEVER)
		return;
	if (!task->due_ns && task->place == FSD_ON_WORKER) {
		task->state = FSD_TASK_READY;
		TAILQ_INSERT_TAIL(&ready, task, entry);
		pthread_cond_signal(--spare_workers < 0 ? &timer_wakes : &worker_wakes);
		return;
	}
	while (before && before->due_ns > task->due_ns)
		before = TAILQ_PREV(before, task_list, entry);
	if (before) {
		TAILQ_INSERT_AFTER(&timed, before, task, entry);
	} else {
		TAILQ_INSERT_HEAD(&timed, task, entry);
		pthread_cond_signal(&timer_wakes);
	}
}

static void unlist(struct fsd_task *task) REQUIRES(lock)
{
	if (task->state == FSD_TASK_READY) {
		TAILQ_REMOVE(&ready, task, entry);
		spare_workers++;
	} else if (task->state == FSD_TASK_WAITS && task->due_ns != NEVER) {
		TAILQ_REMOVE(&timed, task, entry);
	}
}

/* Run a listed task, without the lock, and list it for its next run. */
static void run_task(struct fsd_task *task) REQUIRES(lock)
{
	const int workers = task->place == FSD_ON_WORKER;
	uint64_t next_ns;
	int delay_ms;

	assert(task->state == (workers ? FSD_TASK_READY : FSD_TASK_WAITS));
	unlist(task);
	spare_workers -= workers;
	task->state = FSD_TASK_RUNS;
	task->due_ns = NEVER;
	pthread_mutex_unlock(&lock);
	delay_ms = task->run(task->arg);
	pthread_mutex_lock(&lock);
	next_ns = time_of_next(delay_ms);
	spare_workers += workers;
	if (task->state == FSD_TASK_STOPS) {
		task->state = FSD_TASK_OFF;
		pthread_cond_broadcast(&stopped);
		return;
	}
	assert(task->state == FSD_TASK_RUNS); /* nobody has listed it meanwhile */
	if (next_ns < task->due_ns)
		task->due_ns = next_ns;
	enlist(task);
}

static void *worker_main(void *arg)
{
	prctl(PR_SET_NAME, "fsd-worker");
	pthread_mutex_lock(&lock);
	for (;;) {
		if (TAILQ_EMPTY(&ready))
			pthread_cond_wait(&worker_wakes, &lock);
		else
			run_task(TAILQ_FIRST(&ready));
	}
	return arg;
}

/* Starts another worker thread. 0 or -errno. */
static int add_worker(void) REQUIRES(lock)
{
	pthread_t thread;
	const int rv = -pthread_create(&thread, NULL, worker_main, NULL);

	spare_workers += !rv;
	return rv;
}

static void *timer_main(void *arg)
{
	prctl(PR_SET_NAME, "fsd-timer");
	pthread_mutex_lock(&lock);
	for (;;) {
		struct fsd_task *task = TAILQ_FIRST(&timed);

		/* If that fails, the queued tasks wait for the workers that there are. */
		while (spare_workers < 0 && !add_worker())
			;
		if (!task) {
			pthread_cond_wait(&timer_wakes, &lock);
		} else if (task->due_ns > rlog_clock_ns()) {
			rlog_cond_wait(&timer_wakes, &lock, task->due_ns);
		} else if (task->place == FSD_ON_TIMER) {
			run_task(task);
		} else {
			unlist(task);
			task->due_ns = 0;
			enlist(task);
		}
	}
	return arg;
}

int fsd_tasks_start(void)
{
	pthread_t thread;
	int rv = 0;

	pthread_mutex_lock(&lock);
	first_beat_ns = rlog_clock_ns();
	for (int i = 0; i < FIRST_WORKERS && !rv; i++)
		rv = add_worker();
	pthread_mutex_unlock(&lock);
	return rv ? rv : -pthread_create(&thread, NULL, timer_main, NULL);
}

void fsd_task_start(struct fsd_task *task, enum fsd_task_place place, int (*run)(void *arg),
		    void *arg, int delay_ms)
{
	const uint64_t due_ns = time_after(delay_ms);

	pthread_mutex_lock(&lock);
	assert(task->state == FSD_TASK_OFF);
	*task = (struct fsd_task){.run = run, .arg = arg, .place = place, .due_ns = due_ns};
	enlist(task);
	pthread_mutex_unlock(&lock);
}

void fsd_task_schedule(struct fsd_task *task, int delay_ms)
{
	const uint64_t due_ns = time_after(delay_ms);

	pthread_mutex_lock(&lock);
	if (due_ns < task->due_ns && task->state == FSD_TASK_RUNS) {
		task->due_ns = due_ns;
	} else if (due_ns < task->due_ns && task->state == FSD_TASK_WAITS) {
		unlist(task);
		task->due_ns = due_ns;
		enlist(task);
	}
	pthread_mutex_unlock(&lock);
}

void fsd_task_stop(struct fsd_task *task)
{
	pthread_mutex_lock(&lock);
	unlist(task);
	if (task->state == FSD_TASK_RUNS || task->state == FSD_TASK_STOPS)
		task->state = FSD_TASK_STOPS;
	else
		task->state = FSD_TASK_OFF;
	while (task->state == FSD_TASK_STOPS)
		pthread_cond_wait(&stopped, &lock);
	pthread_mutex_unlock(&lock);
}
