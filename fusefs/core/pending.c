/* See pending.h. */
#include "core/pending.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "core/admission.h"
#include "core/inode.h"
#include "core/waiters.h"
#include "guarded.h"
#include "mount/connection.h"

/* ---- the record --------------------------------------------------------------------------------- */

static _Atomic unsigned count;
static struct fsd_pend spare;
static _Atomic bool spare_is_used;

void fsd_pend_count(struct fsd_pend *pend, bool counts)
{
	if (counts && !pend->watched.is_counted)
		pend->watched.ticket = fsd_inflight_begin(FSD_STAGE_PENDING);
	else if (!counts && pend->watched.is_counted)
		fsd_inflight_end(FSD_STAGE_PENDING, pend->watched.ticket);
	pend->watched.is_counted = counts;
}

static struct fsd_pend *init(struct fsd_pend *pend, fuse_req_t req, const struct fsd_pend *args)
{
	atomic_fetch_add(&count, 1);
	*pend = *args;
	pend->fs = fsd_of(req);
	pend->req = req;
	pend->tid = fuse_req_ctx(req)->pid;
	pend->request.tid = pend->tid;
	pend->request.arrived_ms = rlog_clock_ms();
	pend->flock.held_since_ms = fsd_connection_held_since_ms();
	fsd_pend_count(pend, true);
	atomic_init(&pend->refs, 1);
	return pend;
}

struct fsd_pend *fsd_pend_new(fuse_req_t req, const struct fsd_pend *args)
{
	const size_t size = args->name ? strlen(args->name) + 1 : 0;
	const size_t new_size = args->new_name ? strlen(args->new_name) + 1 : 0;
	struct fsd_pend *pend = malloc(sizeof(*pend) + size + new_size);

	if (!pend)
		return NULL;
	init(pend, req, args);
	if (size)
		pend->name = memcpy(pend + 1, args->name, size);
	if (new_size)
		pend->new_name = memcpy((char *)(pend + 1) + size, args->new_name, new_size);
	return pend;
}

struct fsd_pend *fsd_pend_spare(fuse_req_t req, const struct fsd_pend *args)
{
	assert(!args->name && !args->new_name); /* it has no room for copies */
	return atomic_exchange(&spare_is_used, true) ? NULL : init(&spare, req, args);
}

struct fsd_pend *fsd_pend_ref(struct fsd_pend *pend)
{
	const unsigned refs = atomic_fetch_add(&pend->refs, 1);

	assert(refs > 0);
	return pend;
}

void fsd_pend_unref(struct fsd_pend *pend)
{
	const unsigned refs = atomic_fetch_sub(&pend->refs, 1);

	assert(refs > 0);
	if (refs > 1)
		return;
	assert(!pend->inode && !pend->owns_handle);    /* its last attempt has ended */
	assert(!pend->write.is_write_back);	       /* else no later write-back would commit */
	assert(pend->held.late.state == FSD_TASK_OFF); /* the timer has let go of it */
	atomic_fetch_sub(&count, 1);
	fsd_pend_count(pend, false);
	if (pend->setattr.cut_inode) {
		fsd_cache_write_end(pend->setattr.cut_inode, true);
		fsd_inode_unref(pend->fs, pend->setattr.cut_inode);
	}
	free(pend->kept);
	if (pend == &spare)
		atomic_store(&spare_is_used, false);
	else
		free(pend);
}

bool fsd_pend_keep_bytes(struct fsd_pend *pend)
{
	if (pend->has_lost_bytes)
		return false;
	if (pend->kept || !pend->size)
		return true;
	pend->kept = malloc(pend->size);
	if (pend->kept)
		pend->bytes = memcpy(pend->kept, pend->bytes, pend->size);
	return pend->kept;
}

void fsd_pend_hold_pages(struct fsd_pend *pend, struct fsd_inode *inode)
{
	if (!pend->write.cached || pend->write.holds_pages)
		return;
	fsd_cache_write_begin(inode);
	pend->write.holds_pages = true;
}

bool fsd_pend_prepare_wait(struct fsd_pend *pend, struct fsd_inode *inode)
{
	if (pend->write.cached && wrep_file_is_ordinary(inode->file))
		fsd_pend_hold_pages(pend, inode);
	return !pend->write.cached || pend->write.holds_pages;
}

bool fsd_pend_is_too_many(const struct fsd_pend *pend)
{
	static _Atomic unsigned most;

	if (!atomic_load(&most)) /* the same, whoever comes first */
		atomic_store(&most, (unsigned)(sysconf(_SC_PHYS_PAGES) / 4 /
					       (FSD_MAX_WRITE / sysconf(_SC_PAGESIZE))));
	return pend == &spare || pend->has_lost_bytes ||
	       (atomic_load(&count) > atomic_load(&most) && !fsd_is_internal(pend->fs, pend->req));
}

/* ---- errands ------------------------------------------------------------------------------------ */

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
		fsd_waiters--;
		pthread_mutex_lock(&e->lock);
	}
	pthread_mutex_unlock(&e->lock);
	return FSD_TASK_IDLE;
}

/* Takes no lock, because no other thread knows the queue yet. */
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
		fsd_waiters++;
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
