/* See after_write.h. */
#include "core/after_write.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdatomic.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "base/log.h"
#include "base/task.h"
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/pages.h"
#include "core/pending.h"
#include "core/waiters.h"
#include "mount/guard.h"
#include "mount/session.h"

/* ---- dropping pages ----------------------------------------------------------------------------- */

/* Write requests that are refused.
 *
 * The kernel copies a write(2) into its page cache before it asks the daemon (fs/fuse/file.c,
 * fuse_fill_write_pages()), and other processes read it there from that moment on. When the answer is an error, the
 * kernel only marks these pages as not up to date. A process that has one of them mapped goes on reading
 * it, and SQLite would commit what it reads there with its own next change of that page. So a refusal
 * takes the bytes out of the cache, mappings included, before it is answered: the writer never sees the error
 * while others can still read the bytes.
 *
 *      page   |      |      |      |   |
 *      write      [  whole, whole, part]     the kernel ends a request behind a page that is not up to date
 *             `------- open -------'`--- locked until the answer, unless it was up to date before
 *
 * The last page, if the write does not cover all of it, is locked until the answer when it was not up to date.
 * Then nobody reads it, and dropping it would wait for the answer. mincore(2) tells the two cases apart.
 *
 * For a page that is written back from a mapping, the answer comes first: dropping it waits for that.
 *
 * Where a whole transaction is taken back with the write (wrep_op.forget_file), the cache loses all of the file in the
 * same way, but for that last page.
 *
 * A write that succeeds comes here too if it leaves the cache outdated. A cached one then drops its pages in that way
 * (refill.h), or all of the file (cache.c). A direct one drops the pages that it wrote: the kernel does not (before Linux 6.6), or does so too early, or at
 * the offset that it expected for an append.
 *
 * Dropping waits for a READ of the page that is on its way. That may wait for a place in a ring that refused
 * writes occupy. So no thread that serves requests, nor any that ends them, does it. One task, the cleaner, drops and
 * answers, one request after the other. A request that it has not come to in LATE_MS the timer answers,
 * and the cleaner drops its pages when it comes to it.
 *
 * No timer lets a refilled write succeed, because its writer would build on the previous content. It fails after GIVE_UP_MS.
 * Such writes have a cleaner of their own, which drops nothing after an answer: that drop could wait for the next write.
 */

#define LATE_MS 1000
#define GIVE_UP_MS 30000
#define PAGE_BYTES ((uint64_t)getpagesize())

static void drop(struct fsd *fs, uint64_t ino, uint64_t off, uint64_t len)
{
	static struct fsd_log_limit limit;
	int rv = fsd_pages_drop(fs, ino, off, len);

	/* These errors are harmless: the kernel has nothing of the file (ENOENT), or has lost all of it. */
	if (rv && rv != -ENOENT && rv != -ENOTCONN && rv != -ENODEV)
		fsd_log_limited(&limit, 'E',
				"cannot remove a refused write from the kernel's cache inode=%llu "
				"error=%s",
				(unsigned long long)ino, strerror(-rv));
}

/* How many leading bytes of the write lie in pages that the kernel does not keep locked until the reply. */
static uint64_t open_bytes(const struct fsd_pend *pend)
{
	uint64_t end = pend->off + pend->size;
	uint64_t last;

	if (!pend->size || pend->write.is_unlocked)
		return pend->size;
	last = (end - 1) / PAGE_BYTES * PAGE_BYTES;
	if (end % PAGE_BYTES == 0 && pend->off <= last)
		return pend->size;
	return pend->off < last ? last - pend->off : 0;
}

/* The offset at which the last page of the write ends. */
static uint64_t behind(const struct fsd_pend *pend)
{
	return (pend->off + pend->size + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
}

static void *close_main(void *fd)
{
	close((int)(intptr_t)fd);
	return NULL;
}

/* Before Linux 5.16, a close waits for the kernel's lock of the file, which the writer holds until its reply. */
static void close_beside_write(const struct fsd *fs, int fd)
{
	pthread_t thread;

	// NOLINTNEXTLINE(performance-no-int-to-ptr): it only carries the number
	if (!fs->can_omit_flush && !fsd_waiter_create(&thread, close_main, (void *)(intptr_t)fd))
		pthread_detach(thread);
	else
		close(fd);
}

/* Is the page at `off` in the cache, for everybody to read? -errno: not known. */
static int is_readable(struct fsd *fs, uint64_t ino, uint64_t off)
{
	static pthread_mutex_t guard_lock = PTHREAD_MUTEX_INITIALIZER;
	const int fd = fsd_open_internal(fs, ino);
	int rv;

	if (fd < 0)
		return fd;
	pthread_mutex_lock(&guard_lock);
	rv = fsd_guard_has_page(fs->guard, fd, off);
	pthread_mutex_unlock(&guard_lock);
	close_beside_write(fs, fd);
	return rv;
}

static bool needs_own_cleaner(const struct fsd_pend *pend)
{
	return pend->held.is_probe || (pend->write.refilled && !pend->held.error);
}

/* Has another thread drop all of the file soon. The request may have its answer, and so no handle. */
static void outdate(const struct fsd_pend *pend)
{
	struct fsd_inode *inode = fsd_inode_find(pend->fs, pend->ino);

	if (!inode)
		return;
	fsd_cache_outdate(pend->fs, inode);
	fsd_inode_unref(pend->fs, inode);
}

static void reply(struct fsd_pend *pend, int error)
{
	if (pend->write.cached && !pend->write.from_mapping)
		fsd_pages_write_end(pend->handle->inode);
	if (pend->write.is_withdrawn)
		fsd_cache_set_lacks_write(pend->handle->inode, false);
	if (pend->op.hides_growth)
		wrep_file_show_growth(pend->handle->inode->file);
	if (error || !pend->bytes) /* a fallocate has none */
		fuse_reply_err(pend->req, error);
	else
		fuse_reply_write(pend->req, pend->size);
}

/* Replies, unless another thread has. */
static int answer(void *arg)
{
	struct fsd_pend *pend = arg;

	if (!atomic_exchange(&pend->held.answered, true))
		reply(pend, pend->held.error);
	return FSD_TASK_IDLE;
}

/* Fails a refilled write, unless another thread has replied. EIO leaves the outcome of its commit unknown. */
static int give_up(void *arg)
{
	struct fsd_pend *pend = arg;
	struct wrep_op op = {.handle = pend->op.handle, .tid = pend->tid};

	if (atomic_exchange(&pend->held.answered, true))
		return FSD_TASK_IDLE;
	fsd_log('E', "write failed: the kernel does not drop its outdated pages inode=%llu",
		(unsigned long long)pend->ino);
	if (fsd_enter_as(pend->fs, pend->req, false)) {
		wrep_file_refuse_bytes(pend->handle->inode->file, pend->size, -EIO, &op);
		outdate(pend);
		fsd_leave(pend->fs);
	}
	reply(pend, EIO);
	return FSD_TASK_IDLE;
}

/* Drops the pages of a successful direct write. Its growth shows between two drops, as walrepl/db/files.h explains. */
static void clean_direct(struct fsd_pend *pend)
{
	const uint64_t len = pend->op.offset + pend->size - pend->write.stale_from;

	drop(pend->fs, pend->ino, pend->write.stale_from, len);
	fsd_task_stop(&pend->held.late);
	if (atomic_load(&pend->held.answered) || !pend->op.hides_growth)
		return;
	pend->op.hides_growth = false;
	wrep_file_show_growth(pend->handle->inode->file);
	fsd_task_start(&pend->held.late, FSD_ON_TIMER, answer, pend, LATE_MS);
	drop(pend->fs, pend->ino, pend->write.stale_from, len);
}

static void clean(struct fsd_pend *pend)
{
	struct fsd *fs = pend->fs;
	const uint64_t open = open_bytes(pend);
	const uint64_t last =
		open == pend->size ? behind(pend) : (pend->off + open) / PAGE_BYTES * PAGE_BYTES;
	const uint64_t first = pend->op.forget_file ? 0
			       : pend->held.error   ? pend->off
						    : pend->write.stale_from;
	int readable = 0;

	if (!pend->size || pend->write.written_back) {
		drop(fs, pend->ino, pend->off, pend->size);
		return;
	}
	if (!pend->held.error && !pend->write.cached) {
		clean_direct(pend);
		return;
	}
	if (first < last)
		drop(fs, pend->ino, first, last - first);
	if (open < pend->size)
		readable = is_readable(fs, pend->ino, last);
	if (pend->op.forget_file)
		drop(fs, pend->ino, behind(pend), 0);
	if (readable > 0)
		drop(fs, pend->ino, last, pend->size - open);
	if (pend->held.repeats && readable >= 0) {
		pend->write.is_unlocked |= readable;
		return;
	}
	/* A page that may be locked can only go after the answer. The lock may be that of a READ with the previous content. */
	if (needs_own_cleaner(pend) &&
	    (readable < 0 ||
	     (!readable && open < pend->size && pend->write.refilled == FSD_REFILLED_LAST)))
		outdate(pend);
	answer(pend);
	if (readable < 0 && !needs_own_cleaner(pend))
		drop(fs, pend->ino, last, pend->size - open);
}

/* See fsd_refusals_probe(). Pages that the write has filled leave the cache before its EINTR, as those of any refused one. */
static void probe(struct fsd_pend *pend)
{
	const uint64_t open = open_bytes(pend);

	pend->write.is_unlocked = is_readable(pend->fs, pend->ino, behind(pend) - PAGE_BYTES) > 0;
	if (pend->write.is_unlocked)
		return;
	if (open)
		drop(pend->fs, pend->ino, pend->off, open);
	answer(pend);
}

static void finish(struct fsd_pend *pend)
{
	answer(pend);
	fsd_task_stop(&pend->held.late);
}

void fsd_refusals_clean(struct fsd_pend *pend)
{
	if (needs_own_cleaner(pend) && atomic_load(&pend->held.answered)) { /* by give_up() */
		finish(pend);
		return;
	}
	if (pend->held.is_probe)
		probe(pend);
	else
		clean(pend);
	if (pend->held.repeats)
		fsd_task_stop(&pend->held.late);
	if (!pend->held.repeats || atomic_load(&pend->held.answered)) {
		finish(pend);
		return;
	}
	pend->held.repeats = false;
	pend->write.is_withdrawn |= !pend->held.is_probe;
	pend->held.is_probe = false;
	pend->request.resume(&fsd_pend_ref(pend)->request, WREP_AGAIN);
}

/* Hands the request to the cleaner, which repeats it or answers it with `error`. */
static void push_to_repeat(struct fsd_pend *pend, int error)
{
	pend->held.repeats = true;
	fsd_refusals_push(pend, error);
	fsd_pend_unref(pend);
}

void fsd_refusals_withdraw(struct fsd_pend *pend)
{
	push_to_repeat(pend, EBUSY);
}

bool fsd_refusals_must_probe(const struct fsd_pend *pend)
{
	/* A write that cache.h counts has begun as one to a regular file. */
	return pend->write.refilled == FSD_REFILLED_LAST && open_bytes(pend) < pend->size &&
	       !pend->write.holds_pages && !pend->write.is_withdrawn;
}

int fsd_refusals_probe(struct fsd_pend *pend)
{
	pend->held.is_probe = true;
	push_to_repeat(pend, EINTR);
	return WREP_PENDING;
}

void fsd_refusals_push(struct fsd_pend *pend, int error)
{
	assert(error >= 0);
	assert(!atomic_load(&pend->held.answered)); /* a request gets one reply */
	pend->held.error = error;
	if (pend->write.written_back)
		answer(pend);
	else if (needs_own_cleaner(pend))
		fsd_task_start(&pend->held.late, FSD_ON_WORKER, give_up, pend, GIVE_UP_MS);
	else
		fsd_task_start(&pend->held.late, FSD_ON_TIMER, answer, pend, LATE_MS);
	if (!fsd_errands_push(needs_own_cleaner(pend) ? pend->fs->refills : pend->fs->refusals,
			      pend))
		finish(pend);
}

/* ---- storing pages ahead ------------------------------------------------------------------------ */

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
 * No bytes are lost. Until the reply the writer holds the kernel's lock of the file (i_rwsem) and SQLite's write lock, so
 * nobody else writes there or truncates the file. SQLite takes zeros for no frame. The file itself grows first, so that no
 * other reply reports a smaller size: the kernel would drop the new pages, perhaps while one of them is being written.
 *
 * To store a page waits for a READ of it that is on its way. So no thread that serves requests does it.
 */

void fsd_spoiled_push(struct fsd_pend *pend)
{
	if (pend->op.spoiled.off >= behind(pend) && fsd_errands_push(pend->fs->ahead, pend))
		return;
	/* A store would wait for the page of this write, if that is locked. */
	pend->write.stale_from = MIN(pend->off, pend->op.spoiled.off);
	pend->op.forget_file = pend->op.spoiled.end > behind(pend);
	fsd_refusals_push(pend, 0);
}

void fsd_ahead_store(struct fsd_pend *pend)
{
	struct fsd_session *session = pend->fs->session;
	const struct wrep_spoiled *spoiled = &pend->op.spoiled;

	assert(pend->write.cached && (pend->op.longer || spoiled->off));
	if (spoiled->off &&
	    fsd_session_fill(session, pend->ino, spoiled->off, spoiled->end, spoiled->byte))
		drop(pend->fs, pend->ino, spoiled->off, spoiled->end - spoiled->off);
	/* The page in which the write ends is skipped: it is locked until the answer. After a
	 * failure the kernel just asks more. */
	fsd_session_store_zeros(session, pend->ino, behind(pend), pend->op.longer);
	fuse_reply_write(pend->req, pend->size);
}
