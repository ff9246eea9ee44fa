/* See readers.h. */
#include "ops/readers.h"

#include <errno.h>
#include <pthread.h>
#include <sched.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <unistd.h>
#include "base/memory.h"
#include "base/process.h"
#include "clock.h"
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/pending.h"
#include "damaged_reads.h"
#include "guarded.h"
#include "scope.h"

#define READERS_MAX 64
#define IDLE_NS (2 * RLOG_NS_PER_S)
#define PAUSE_MAX_MS 200u	       /* between two attempts of a READ of a damaged file */
#define UNIT_BYTES (UINT64_C(2) << 20) /* the kernel caches in units of up to this size */

static struct {
	pthread_mutex_t lock; /* a leaf */
	pthread_cond_t queued, drained;
	STAILQ_HEAD(, fsd_pend) queue GUARDED_BY(lock);
	unsigned readers GUARDED_BY(lock);
	unsigned reads GUARDED_BY(lock); /* queued, or being served */
	bool is_stopped GUARDED_BY(lock);
} pool = {.lock = PTHREAD_MUTEX_INITIALIZER,
	  .queued = PTHREAD_COND_INITIALIZER,
	  .drained = PTHREAD_COND_INITIALIZER,
	  .queue = STAILQ_HEAD_INITIALIZER(pool.queue)};

static _Thread_local struct fsd_pend *served; /* only a reader has one */
static _Thread_local bool repeats;	      /* its handler has not replied */
static fsd_read_handler *_Atomic handler;
static _Atomic uint64_t twice_cached_bytes; /* of each file */

void fsd_readers_init(fsd_read_handler *read_handler)
{
	handler = read_handler;
	twice_cached_bytes = fsd_memory_limit() / 8;
}

/* The kernel caches a file for the mount, and again for the backing file. In a large file the second copy would displace the
 * first. So a read that ends a unit drops the backing file's unit before that one, which no read ahead needs any more. Returns
 * that unit's offset, or 0 for none. */
static uint64_t unit_to_drop(size_t size, uint64_t off)
{
	const uint64_t end = (off + size) / UNIT_BYTES * UNIT_BYTES;

	return end > off && end > twice_cached_bytes + 2 * UNIT_BYTES ? end - 2 * UNIT_BYTES : 0;
}

static void serve(struct fsd_pend *pend)
{
	const uint64_t unit = unit_to_drop(pend->size, pend->off);

	if (fsd_enter_as(pend->fs, pend->req, false)) {
		if (unit)
			wrep_file_uncache(pend->handle->inode->file, UNIT_BYTES, unit);
		wrep_file_prefetch(pend->handle->inode->file, pend->size, pend->off);
		fsd_leave(pend->fs);
	}
	served = pend;
	for (unsigned pause_ms = 1;; pause_ms = MIN(2 * pause_ms, PAUSE_MAX_MS)) {
		repeats = false;
		handler(pend->req, pend->ino, pend->size, (off_t)pend->off,
			&(struct fuse_file_info){.fh = pend->handle->number,
						 .lock_owner = pend->lock.owner.id});
		if (!repeats)
			break;
		usleep(pause_ms * 1000);
	}
	served = NULL;
	fsd_pend_unref(pend);
}

/* Waits for a request. NULL: none has come, and the reader counts as ended. */
static struct fsd_pend *next_read(void)
{
	const uint64_t until_ns = rlog_clock_ns() + IDLE_NS;
	LOCK_SCOPE(pool.lock);
	struct fsd_pend *pend;

	for (int rv = 0; !(pend = STAILQ_FIRST(&pool.queue)) && !rv;)
		rv = rlog_cond_wait(&pool.queued, &pool.lock, until_ns);
	if (pend)
		STAILQ_REMOVE_HEAD(&pool.queue, queued);
	else
		pool.readers--;
	return pend;
}

static void *reader_main(void *unused)
{
	cpu_set_t processors;

	prctl(PR_SET_NAME, "fsd-reader");
	/* The thread that has started this one may be bound to one processor. */
	if (!sched_getaffinity(getpid(), sizeof(processors), &processors))
		sched_setaffinity(0, sizeof(processors), &processors);
	for (struct fsd_pend *pend; (pend = next_read());) {
		serve(pend);
		LOCK_SCOPE(pool.lock);
		if (--pool.reads == 0)
			pthread_cond_signal(&pool.drained);
	}
	return NULL;
}

static bool push(struct fsd_pend *pend)
{
	LOCK_SCOPE(pool.lock);
	pthread_t thread;

	if (pool.is_stopped)
		return false;
	if (pool.reads >= pool.readers && pool.readers < READERS_MAX &&
	    !pthread_create(&thread, NULL, reader_main, NULL)) {
		pthread_detach(thread);
		pool.readers++;
	}
	if (!pool.readers)
		return false;
	pool.reads++;
	STAILQ_INSERT_TAIL(&pool.queue, pend, queued);
	pthread_cond_signal(&pool.queued);
	return true;
}

static bool hand_over(fuse_req_t req, size_t size, off_t off, const struct fuse_file_info *fi)
{
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);
	struct fsd_pend *pend;

	pend = fsd_pend_new(req, &(struct fsd_pend){.ino = handle->inode->id,
						    .handle = handle,
						    .off = (uint64_t)off,
						    .size = size,
						    .lock.owner.id = fi->lock_owner});
	if (pend && push(pend))
		return true;
	if (pend)
		fsd_pend_unref(pend);
	return false;
}

bool fsd_readers_take(fuse_req_t req, size_t size, off_t off, const struct fuse_file_info *fi)
{
	struct wrep_file *file = fsd_handle_of(fsd_of(req), fi)->inode->file;

	if (served ||
	    (!unit_to_drop(size, (uint64_t)off) && wrep_file_is_cached(file, size, (uint64_t)off)))
		return false;
	return hand_over(req, size, off, fi);
}

static bool may_repeat(const struct fsd_pend *pend)
{
	if (rlog_clock_ms() >= pend->request.arrived_ms + pend->fs->commit_timeout_ms ||
	    fsd_process_has_fatal_signal(pend->tid))
		return false;
	LOCK_SCOPE(pool.lock);
	return !pool.is_stopped;
}

ssize_t fsd_readers_read_damaged(fuse_req_t req, void *buf, size_t size, off_t off,
				 const struct fuse_file_info *fi)
{
	ssize_t len;

	if (!served)
		return hand_over(req, size, off, fi) ? -EAGAIN : -EBADMSG;
	len = wrep_file_read_damaged(served->handle->inode->file, buf, size, (uint64_t)off);
	repeats = len == -EAGAIN && may_repeat(served);
	return len == -EAGAIN && !repeats ? -EBADMSG : len;
}

void fsd_readers_stop(void)
{
	LOCK_SCOPE(pool.lock);

	pool.is_stopped = true;
	while (pool.reads)
		pthread_cond_wait(&pool.drained, &pool.lock);
}
