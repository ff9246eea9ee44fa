/* See request.h. */
#include "core/request.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "core/admission.h"
#include "core/after_write.h"
#include "core/handle.h"
#include "core/inode.h"
#include "guarded.h"
#include "node/log.h"
#include "node/process.h"
#include "node/task.h"
#include "walrepl.h"

/* ---- common replies ----------------------------------------------------------------------------- */

void fsd_reply_read_err(fuse_req_t req, int rv)
{
	bool means_damage = rv == -EIO || rv == -ENXIO || rv == -ERANGE;

	fuse_reply_err(req, means_damage ? EBADMSG : -rv);
}

void fsd_log_refusal(const char *what, const char *name)
{
	static struct fsd_log_limit limit;

	fsd_log_limited(&limit, 'W', "refused %s name=%s: " WREP_NAME_RULE, what, name);
}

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

/* ---- attempts ----------------------------------------------------------------------------------- */

/* The request has entered. */
static void refuse(struct fsd_pend *pend, int error)
{
	const struct fsd_inode *inode = pend->handle ? pend->handle->inode : NULL;

	if (inode && inode->file && wrep_file_refuse_request(inode->file, &pend->handle->wrep)) {
		pend->ino = inode->id;
		fsd_refusals_push(pend, error);
	} else {
		fuse_reply_err(pend->req, error);
	}
	fsd_pend_unref(pend);
}

static void end_attempt(struct fsd_pend *pend)
{
	if (pend->owns_handle) {
		fsd_handle_close(pend->fs, pend->handle, NULL);
		pend->handle = NULL;
		pend->owns_handle = false;
	}
	if (pend->inode)
		fsd_inode_unref(pend->fs, pend->inode);
	pend->inode = NULL;
}

void fsd_request_done(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);

	/* A write's attempt ends so before its handler returns, while libfuse's buffer is still there. */
	if (result == WREP_AGAIN && pend->bytes)
		pend->has_lost_bytes = !fsd_pend_keep_bytes(pend);
	if (pend->bytes && op->forget_file) /* its transaction was rolled back: see after_write.c */
		pend->request.waits_ms = 0;
	if (result == -EROFS)
		fsd_pend_count(pend, false);
	if (wrep_request_waits(pend->fs->wrep, &pend->request, &result))
		return;
	fsd_pend_count(pend, true);
	if (pend->kind->reply)
		pend->kind->reply(pend, result);
	else
		fuse_reply_err(pend->req, -result);
	end_attempt(pend);
	fsd_pend_unref(pend);
}

static struct fsd_pend *pend_of_request(struct wrep_request *request)
{
	return (struct fsd_pend *)((char *)request - offsetof(struct fsd_pend, request));
}

static void resume(struct wrep_request *request, int result)
{
	struct fsd_pend *pend = pend_of_request(request);

	if (result != WREP_AGAIN) {
		fsd_request_done(&pend->op, result);
		return;
	}
	end_attempt(pend);
	fsd_pend_count(pend, true);
	fsd_request_run(pend, pend->kind);
}

static bool has_signal(struct wrep_request *request)
{
	struct fsd_pend *pend = pend_of_request(request);

	return pend->kind->has_signal ? pend->kind->has_signal(pend)
				      : fsd_process_has_signal(pend->tid);
}

static int start_at_path(struct fsd_pend *pend)
{
	struct wrep *w = pend->fs->wrep;
	char path[FSD_PATH_SIZE];
	int rv;

	pend->request.waits_ms = WREP_WAITS_LONG;
	wrep_paths_hold(w);
	rv = fsd_path(pend->fs, pend->parent, pend->name, path);
	if (!rv)
		rv = pend->kind->start_at(pend, path);
	wrep_paths_let_go(w);
	return rv;
}

static void start(struct fsd_pend *pend)
{
	int rv;

	pend->op = (struct wrep_op){.done = fsd_request_done,
				    .handle = pend->handle ? &pend->handle->wrep : NULL,
				    .tid = pend->tid,
				    .notes = pend->op.notes};
	pend->request.resume = resume;
	pend->request.has_signal = has_signal;
	if (pend->kind->enters != FSD_ENTERS_ITSELF)
		wrep_request_begin(pend->fs->wrep, &pend->request, &pend->op);
	/* walrepl may still read the arguments when another thread has answered. */
	fsd_pend_ref(pend);
	rv = pend->kind->start ? pend->kind->start(pend) : start_at_path(pend);
	if (rv != WREP_PENDING)
		fsd_request_done(&pend->op, rv);
	fsd_pend_unref(pend);
}

void fsd_request_run(struct fsd_pend *pend, const struct fsd_request_kind *kind)
{
	struct fsd *fs = pend->fs;
	bool may_write;

	assert(!kind->start != !kind->start_at);
	assert(!kind->needs_inode || kind->enters != FSD_ENTERS_ITSELF);
	assert(!pend->inode && !pend->owns_handle); /* of an earlier attempt */
	pend->kind = kind;
	if (kind->enters == FSD_ENTERS_ITSELF) {
		start(pend);
		return;
	}
	may_write =
		kind->enters == FSD_ENTERS_TO_WRITE && fsd_enter_to_write_as(fs, pend->req, false);
	if (!may_write && !fsd_enter_as(fs, pend->req, false)) {
		fuse_reply_err(pend->req, kind->enters == FSD_ENTERS_TO_READ ? ENOTCONN : EIO);
		fsd_pend_unref(pend);
		return;
	}
	if ((kind->enters == FSD_ENTERS_TO_WRITE && !may_write) ||
	    (fs->removed && !fsd_is_internal(fs, pend->req)))
		refuse(pend, EIO);
	else if (fsd_pend_is_too_many(pend))
		refuse(pend, ENOMEM);
	else if (kind->needs_inode && !(pend->inode = fsd_inode_find(fs, pend->ino)))
		refuse(pend, ESTALE);
	else
		start(pend);
	fsd_leave(fs);
}

void fsd_request_begin(fuse_req_t req, const struct fsd_request_kind *kind,
		       const struct fsd_pend *args)
{
	struct fsd_pend *pend = fsd_pend_new(req, args);

	if (pend)
		fsd_request_run(pend, kind);
	else
		fuse_reply_err(req, ENOMEM);
}
