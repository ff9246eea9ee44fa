/* Raises a thread's scheduling priority. One that waits for a writer's lock has to run before that writer takes it again. */
#ifndef WALREPL_BASE_PRIORITY_H
#define WALREPL_BASE_PRIORITY_H

#include <sched.h>

struct wrep_priority {
	int policy;
	struct sched_param param;
};

/* Gives this thread real-time priority, and returns its former one. Without the privilege it waits
 * for a processor on a busy machine, and the writer may make some more commits first. */
static inline struct wrep_priority wrep_priority_raise(void)
{
	struct wrep_priority former = {.policy = sched_getscheduler(0)};

	sched_getparam(0, &former.param);
	sched_setscheduler(0, SCHED_FIFO, &(struct sched_param){.sched_priority = 1});
	return former;
}

static inline void wrep_priority_restore(struct wrep_priority former)
{
	sched_setscheduler(0, former.policy, &former.param);
}

#endif
