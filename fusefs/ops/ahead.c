/* Pages of a -wal that the kernel has before they are written.
 *
 * SQLite writes a frame with two calls: 24 bytes, and a page, which thus never begins where a page of the kernel's cache
 * does. When the kernel has not yet got all of such a page, it ends the request there and sends the rest in another one
 * (fs/fuse/file.c, fuse_fill_write_pages()); and what it has got in pieces it reads from the daemon when a
 * checkpoint wants it. So at the end of a -wal that grows a frame costs four requests:
 *
 *	cache     |        page        |        page        |
 *	requests  [header][   page     ][rest]               and a READ of each page of the cache
 *
 * Of pages that it has, it needs two, and no READ. So when a write comes to the end of the file, the file is made longer
 * by zeros, and the kernel gets these pages, too, before the write is answered. A large transaction takes 40 % fewer
 * requests then.
 *
 * Nobody's bytes are lost by it: until the answer the kernel has its lock of the file (i_rwsem) for the one who writes, and
 * he has SQLite's. So nobody else writes there, or cuts the file, and what lies behind his write is nobody's. To
 * SQLite zeros are no frame. The file itself is longer first, so that no answer to another request says that it is
 * shorter: the kernel would cut its pages off, perhaps while one of them is on its way to here with what was written.
 *
 * To store a page waits for a READ of it that is on its way. So no thread that serves requests does it.
 */
#include "ops/ahead.h"

#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <unistd.h>
#include "guarded.h"
#include "mount/session.h"
#include "ops/pending.h"

struct fsd_ahead {
	struct fsd *fs;
	pthread_t thread;
	pthread_mutex_t lock; /* a leaf */
	pthread_cond_t work;
	bool stop GUARDED_BY(lock);
	STAILQ_HEAD(, fsd_pend) queue GUARDED_BY(lock);
};

static void store(struct fsd_ahead *a, struct fsd_pend *pend)
{
	const uint64_t page_bytes = (uint64_t)getpagesize();
	uint64_t end = pend->off + pend->size;

	/* Not the page in which the write ends: that is locked until the answer. Should the rest fail, the kernel asks as
	 * it does without. */
	end += (page_bytes - end % page_bytes) % page_bytes;
	fsd_session_store_zeros(a->fs->session, pend->ino, end, pend->op.longer);
	pend->op.done(&pend->op, 0);
}

static void *ahead_main(void *arg)
{
	struct fsd_ahead *a = arg;
	struct fsd_pend *pend;

	prctl(PR_SET_NAME, "fsd-ahead");
	pthread_mutex_lock(&a->lock);
	for (;;) {
		pend = STAILQ_FIRST(&a->queue);
		if (pend) {
			STAILQ_REMOVE_HEAD(&a->queue, queued);
			pthread_mutex_unlock(&a->lock);
			store(a, pend);
			pthread_mutex_lock(&a->lock);
		} else if (a->stop) {
			break;
		} else {
			pthread_cond_wait(&a->work, &a->lock);
		}
	}
	pthread_mutex_unlock(&a->lock);
	return NULL;
}

int fsd_ahead_start(struct fsd *fs)
{
	struct fsd_ahead *a = calloc(1, sizeof(*a));
	int rv;

	if (!a)
		return -ENOMEM;
	a->fs = fs;
	STAILQ_INIT(&a->queue);
	pthread_mutex_init(&a->lock, NULL);
	pthread_cond_init(&a->work, NULL);
	rv = -pthread_create(&a->thread, NULL, ahead_main, a);
	if (rv)
		free(a);
	else
		fs->ahead = a;
	return rv;
}

void fsd_ahead_stop(struct fsd *fs)
{
	struct fsd_ahead *a = fs->ahead;
	bool stopped;

	if (!a)
		return;
	pthread_mutex_lock(&a->lock);
	stopped = a->stop;
	a->stop = true;
	pthread_cond_signal(&a->work);
	pthread_mutex_unlock(&a->lock);
	if (!stopped)
		pthread_join(a->thread, NULL);
	/* `a` stays: a request may still come, and find it stopped. */
}

int fsd_ahead_push(struct fsd_pend *pend)
{
	struct fsd_ahead *a = pend->fs->ahead;
	bool stopped;

	pthread_mutex_lock(&a->lock);
	stopped = a->stop;
	if (!stopped) {
		STAILQ_INSERT_TAIL(&a->queue, pend, queued);
		pthread_cond_signal(&a->work);
	}
	pthread_mutex_unlock(&a->lock);
	return stopped ? 0 : WREP_PENDING;
}
