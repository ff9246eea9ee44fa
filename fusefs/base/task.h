/* Tasks: the daemon's background work. One timer and one pool of worker threads run all of it.
 *
 * A task is a function that runs when it is due, and never twice at the same time. It returns the number of
 * milliseconds until its next run, or FSD_TASK_IDLE to wait for fsd_task_schedule(). Successive runs may be on
 * different threads; each run sees what the previous one wrote. A returned time of whole seconds may end 50 ms early or 100 ms late,
 * so that periodic tasks run together.
 *
 * Any thread may call these functions while it holds any lock, unless a comment says otherwise.
 */
#ifndef FUSEFS_TASK_H
#define FUSEFS_TASK_H

#include <stdint.h>
#include <sys/queue.h>

#define FSD_TASK_IDLE (-1)

enum fsd_task_place {
	FSD_ON_WORKER, /* the task may block */
	FSD_ON_TIMER,  /* it waits for nothing, and so runs even while all workers are blocked */
};

enum fsd_task_state {
	FSD_TASK_OFF,
	FSD_TASK_WAITS, /* among the timer's tasks, if it has a time */
	FSD_TASK_READY, /* in the workers' queue */
	FSD_TASK_RUNS,
	FSD_TASK_STOPS, /* it runs for the last time */
};

/* All zeros: off. The fields are private, and the lock in task.c guards them. */
struct fsd_task {
	int (*run)(void *arg);
	void *arg;
	enum fsd_task_place place;
	enum fsd_task_state state;
	uint64_t due_ns;
	TAILQ_ENTRY(fsd_task) entry;
};

/* Start the threads, which last as long as the process. No task runs before. 0 or -errno. [main thread, once] */
int fsd_tasks_start(void);

/* Switch a task on. Its first run is in `delay_ms`, which may be FSD_TASK_IDLE. */
void fsd_task_start(struct fsd_task *task, enum fsd_task_place place, int (*run)(void *arg),
		    void *arg, int delay_ms);

/* Makes the task run in `delay_ms` at the latest, or after its current run. Does nothing to a task that is off. */
void fsd_task_schedule(struct fsd_task *task, int delay_ms);

/* Switches a task off, and waits for the end of a current run. Afterwards its memory may be freed. [not the task itself, and
 * under no lock that it takes] */
void fsd_task_stop(struct fsd_task *task);

#endif
