#include "ops/errands.h"

#include <pthread.h>
#include <stdlib.h>
#include "guarded.h"
#include "node/task.h"
#include "ops/pending.h"

struct fsd_errands {
	void (*serve)(struct fsd_pend *pend);
	struct fsd_task task;
	pthread_mutex_t lock; /* a leaf */
	STAILQ_HEAD(, fsd_pend) queue GUARDED_BY(lock);
	bool is_stopped GUARDED_BY(lock);
};

static int serve_all(void *arg)
{
	struct fsd_errands *e = arg;
	struct fsd_pend *pend;

	pthread_mutex_lock(&e->lock);
	while ((pend = STAILQ_FIRST(&e->queue))) {
		STAILQ_REMOVE_HEAD(&e->queue, queued);
		pthread_mutex_unlock(&e->lock);
		e->serve(pend);
		fsd_pend_unref(pend);
		pthread_mutex_lock(&e->lock);
	}
	pthread_mutex_unlock(&e->lock);
	return FSD_TASK_IDLE;
}

/* No other thread knows it yet. */
struct fsd_errands *fsd_errands_new(void (*serve)(struct fsd_pend *pend)) UNCHECKED
{
	struct fsd_errands *e = calloc(1, sizeof(*e));

	if (!e)
		return NULL;
	e->serve = serve;
	pthread_mutex_init(&e->lock, NULL);
	STAILQ_INIT(&e->queue);
	fsd_task_start(&e->task, FSD_ON_WORKER, serve_all, e, FSD_TASK_IDLE);
	return e;
}

bool fsd_errands_push(struct fsd_errands *e, struct fsd_pend *pend)
{
	bool takes;

	pthread_mutex_lock(&e->lock);
	takes = !e->is_stopped;
	if (takes) {
		fsd_pend_ref(pend);
		STAILQ_INSERT_TAIL(&e->queue, pend, queued);
	}
	pthread_mutex_unlock(&e->lock);
	fsd_task_schedule(&e->task, 0);
	return takes;
}

void fsd_errands_stop(struct fsd_errands *e)
{
	pthread_mutex_lock(&e->lock);
	e->is_stopped = true;
	pthread_mutex_unlock(&e->lock);
	fsd_task_stop(&e->task);
	serve_all(e);
}
