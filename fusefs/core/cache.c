/* A write to a regular file waits for the file's delegation, and for the applier to bring in what the previous holder
 * committed. The applier then has to drop the kernel's pages. But a write through the cache keeps its last page locked until
 * the answer, and a dirty page of a mapping is written back before it can be dropped. So each would wait for the other.
 * A truncation counts as such a write, because it holds back the writeback.
 *
 * Therefore another thread drops the pages of such a file. The applier waits for that thread only while no such write is
 * in the daemon. If it goes ahead, nobody is handed the outdated pages:
 *
 *  - An open makes the kernel drop them, until the thread has finished.
 *  - The write drops them before it is answered (after_write.c).
 *
 * The thread then tells the kernel the size. A reader's own question is not enough: the next drop can void the answer,
 * and the read would end at the size from before both commits. It must not use stat(2) for that: see size.h.
 *
 * During a write the kernel takes in no size. If a write then begins behind the size that it knows, a recent kernel zeroes
 * the cached bytes in between, although another node has written them. So such a write drops those pages as well.
 * When the kernel writes a mapped page back, it also zeroes the part behind that size. So that page is dropped too.
 *
 * Only descriptors that were open before can see them for a moment longer, as they can while a commit is on its way.
 *
 * Any other write rarely waits, and is counted only then: one to a database, or where only the leader writes. Its file needs
 * just the drop. That has a thread too, because the kernel may have locked a page for a write that has yet to arrive.
 */
#include "core/cache.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>
#include <unistd.h>
#include "base/log.h"
#include "closes.h"
#include "core/admission.h"
#include "core/inode.h"
#include "core/pages.h"
#include "core/settle.h"
#include "core/waiters.h"
#include "guarded.h"
#include "mount/session.h"
#include "scope.h"

/* The kernel may hold back a drop for a request that has yet to reach the daemon. */
#define PATIENCE_S 1

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;  /* every struct fsd_cache */
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER; /* what the applier waits for */
static atomic_bool maps_direct;

void fsd_cache_init(struct fuse_conn_info *conn)
{
#ifdef FUSE_CAP_DIRECT_IO_ALLOW_MMAP
	atomic_store(&maps_direct, fuse_set_feature_flag(conn, FUSE_CAP_DIRECT_IO_ALLOW_MMAP));
#endif
}

bool fsd_cache_maps_direct(void)
{
	return atomic_load(&maps_direct);
}

bool fsd_cache_open(struct fsd_inode *inode)
{
	struct fsd_cache *c = &inode->cache;
	bool is_current;

	pthread_mutex_lock(&lock);
	c->has_pages = true;
	is_current = c->dropped == c->outdated && !c->lacks_write;
	pthread_mutex_unlock(&lock);
	return is_current;
}

void fsd_cache_set_lacks_write(struct fsd_inode *inode, bool lacks)
{
	LOCK_SCOPE(lock);

	inode->cache.lacks_write = lacks;
}

bool fsd_cache_size_is_frozen(struct fsd_inode *inode)
{
	const struct fsd_cache *c = &inode->cache;
	bool is;

	pthread_mutex_lock(&lock);
	is = c->writes && c->cleaned != c->outdated;
	pthread_mutex_unlock(&lock);
	return is;
}

bool fsd_cache_has_pages(struct fsd_inode *inode)
{
	bool has;

	pthread_mutex_lock(&lock);
	has = inode->cache.has_pages;
	pthread_mutex_unlock(&lock);
	return has;
}

void fsd_cache_write_begin(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	inode->cache.writes++;
	pthread_cond_broadcast(&changed);
}

bool fsd_cache_write_end(struct fsd_inode *inode, bool from_mapping)
{
	struct fsd_cache *c = &inode->cache;
	bool is_outdated;

	pthread_mutex_lock(&lock);
	assert(c->writes > 0);
	c->writes--;
	is_outdated = !from_mapping && c->cleaned != c->outdated;
	if (is_outdated)
		c->cleaned = c->dropped;
	pthread_mutex_unlock(&lock);
	return is_outdated;
}

void fsd_cache_write_back_begin(struct fsd_inode *inode)
{
	atomic_fetch_add(&inode->cache.write_backs, 1);
}

bool fsd_cache_write_back_end(struct fsd_inode *inode)
{
	const unsigned count = atomic_fetch_sub(&inode->cache.write_backs, 1);

	assert(count > 0);
	return count == 1;
}

uint64_t fsd_cache_written(struct fsd_inode *inode, uint64_t off, uint64_t end)
{
	struct fsd_cache *c = &inode->cache;
	uint64_t from;

	pthread_mutex_lock(&lock);
	from = c->known_end < off ? c->known_end : off;
	if (end > c->known_end)
		c->known_end = end;
	pthread_mutex_unlock(&lock);
	return from;
}

/* ---- the thread that drops ------------------------------------------------------------------------- */

/* A thread that drops a file's pages. It may outlive the session, so it has its own descriptor. */
struct dropper {
	struct fsd *fs;
	struct fsd_inode *inode; /* a reference */
	int device_fd;
	bool *is_done; /* of drop_unless_write_waits(), or NULL once that has returned; `lock` guards it */
};

static void dropper_free(struct dropper *d)
{
	if (d->device_fd >= 0)
		close(d->device_fd);
	fsd_inode_unref(d->fs, d->inode);
	free(d);
}

static void report(const struct fsd_inode *inode, int rv)
{
	static struct fsd_log_limit limit;

	/* These errors are harmless: the kernel has nothing of the file (ENOENT), or the mount has gone. */
	if (rv && rv != -ENOENT && rv != -ENOTCONN && rv != -ENODEV)
		fsd_log_limited(&limit, 'E', "invalidation failed inode=%llu error=%s",
				(unsigned long long)inode->id, strerror(-rv));
}

/* The file's size in bytes, or -1 if the file or the mount has gone. */
static off_t size_now(const struct dropper *d)
{
	struct stat st;
	int rv;

	if (!fsd_enter_as(d->fs, NULL, true))
		return -1;
	rv = fsd_inode_attr(d->inode, &st);
	fsd_leave(d->fs);
	return rv || !S_ISREG(st.st_mode) ? -1 : st.st_size;
}

/* Is it a database or a side file? A refresh of its size leaves its pages in the cache. */
static bool is_database(const struct dropper *d)
{
	bool is;

	if (!fsd_enter_as(d->fs, NULL, true))
		return false;
	is = !wrep_file_is_ordinary(d->inode->file) && !wrep_file_is_uploading(d->inode->file);
	fsd_leave(d->fs);
	return is;
}

/* Lowers the kernel's size, which is at least `raised`, to the file's. Returns that; -1 if the kernel may have another. */
static off_t fit_size(const struct dropper *d, off_t raised)
{
	const uint64_t number = d->inode->id;
	const off_t size = size_now(d), before = fsd_kernel_size(d->fs, number);
	bool fits;
	off_t after;

	if (size < 0)
		return -1;
	fits = fsd_lower_size(d->fs, number, (uint64_t)size);
	after = size_now(d);
	if (after < 0 || ((after < size || !fits) && is_database(d)))
		return -1;
	if (after < size) { /* the file was cut meanwhile */
		LOCK_SCOPE(lock);
		d->inode->cache.outdated++;
		return -1;
	}
	if (!fits && after == size) { /* a cached page may have served the read */
		report(d->inode, fsd_pages_drop_all(d->inode, d->device_fd));
		fits = fsd_lower_size(d->fs, number, (uint64_t)size);
	}
	/* The read has cached a page, which a handle with a lost lock must not get. */
	if (fits && before > size && !is_database(d)) {
		LOCK_SCOPE(lock);
		d->inode->cache.outdated++;
	}
	return fits && raised == size ? size : -1;
}

static bool has_outdated_pages(const struct fsd_cache *c)
{
	LOCK_SCOPE(lock);

	return c->dropped != c->outdated;
}

static bool has_writes(const struct fsd_cache *c)
{
	LOCK_SCOPE(lock);

	return c->writes;
}

/* Drops the pages if they are outdated. Then raises the kernel's size to the file's from before the drop: the cache may have
 * zeros in place of later growth. `*size` gets the kernel's size, or -1. False: a cut was in the way. */
static bool try_refresh(const struct dropper *d, bool is_awaited, off_t *size)
{
	struct fsd_inode *inode = d->inode;
	const unsigned ticket = fsd_size_ticket(inode);
	const off_t limit = size_now(d);
	off_t raised;
	int rv = 0;

	*size = -1;
	if (has_outdated_pages(&inode->cache)) /* also for a change that only `limit` includes */
		report(inode, fsd_pages_drop_all(inode, d->device_fd));
	raised = is_awaited || !has_writes(&inode->cache) ? size_now(d) : -1;
	if (raised > limit)
		raised = limit;
	if (raised > 0 && fsd_kernel_size(d->fs, inode->id) < raised)
		rv = fsd_size_raise(inode, d->device_fd, ticket, (uint64_t)raised);
	if (rv == -EAGAIN)
		return false;
	report(inode, rv);
	if (!rv && raised >= 0)
		*size = fit_size(d, raised);
	return true;
}

/* Drops the pages and refreshes the size. False: repeat it. A held reply goes first, as its call may have the file's lock. */
static bool drop_and_refresh(const struct dropper *d)
{
	struct fsd_size_wait *replies = fsd_size_refresh_begin(d->inode);
	int rv = has_outdated_pages(&d->inode->cache) || is_database(d)
			 ? fsd_settle_ordinary(d->fs, d->inode)
			 : 0;
	off_t size;

	while (!try_refresh(d, replies, &size) && !rv)
		rv = fsd_settle_ordinary(d->fs, d->inode);
	fsd_size_refresh_end(d->inode, size, replies);
	return rv != -ETIMEDOUT;
}

static void *dropper_main(void *arg)
{
	struct dropper *d = arg;
	struct fsd_cache *c = &d->inode->cache;

	prctl(PR_SET_NAME, "fsd-drop");
	pthread_mutex_lock(&lock);
	while (c->dropped != c->outdated || fsd_size_is_awaited(d->inode)) {
		const unsigned outdated = c->outdated;

		pthread_mutex_unlock(&lock);
		const bool is_done = drop_and_refresh(d);

		pthread_mutex_lock(&lock);
		c->attempted = outdated;
		if (is_done)
			c->dropped = outdated;
		pthread_cond_broadcast(&changed);
	}
	assert(c->is_dropping); /* a file has one such thread at a time */
	c->is_dropping = false;
	pthread_mutex_unlock(&lock);
	dropper_free(d);
	return NULL;
}

static void *drop_once_main(void *arg)
{
	struct dropper *d = arg;

	prctl(PR_SET_NAME, "fsd-drop");
	report(d->inode, fsd_pages_drop_all(d->inode, d->device_fd));
	pthread_mutex_lock(&lock);
	if (d->is_done)
		*d->is_done = true;
	pthread_cond_broadcast(&changed);
	pthread_mutex_unlock(&lock);
	dropper_free(d);
	return NULL;
}

/* Starts a thread in `run`, which frees the result. NULL: there is no memory, descriptor or thread for it. */
static struct dropper *dropper_start(struct fsd *fs, const struct fsd_inode *inode,
				     void *(*run)(void *), bool *is_done)
{
	struct dropper *d = malloc(sizeof(*d));
	pthread_t thread;

	if (!d)
		return NULL;
	*d = (struct dropper){fs, fsd_inode_find(fs, inode->id),
			      fcntl(fsd_session_device(fs->session), F_DUPFD_CLOEXEC, 0), is_done};
	if (d->device_fd >= 0 && !fsd_waiter_create(&thread, run, d)) {
		pthread_detach(thread);
		return d;
	}
	dropper_free(d);
	return NULL;
}

static void wake_dropper(struct fsd *fs, struct fsd_inode *inode, bool is_outdated)
{
	struct fsd_cache *c = &inode->cache;
	bool starts;

	pthread_mutex_lock(&lock);
	c->outdated += is_outdated;
	starts = !c->is_dropping;
	c->is_dropping = true;
	pthread_mutex_unlock(&lock);
	if (!starts || dropper_start(fs, inode, dropper_main, NULL))
		return;
	fsd_size_refresh_failed(inode);
	/* Each open drops the pages then, until the next thread has. */
	pthread_mutex_lock(&lock);
	c->is_dropping = false;
	pthread_mutex_unlock(&lock);
}

void fsd_cache_outdate(struct fsd *fs, struct fsd_inode *inode)
{
	wake_dropper(fs, inode, true);
}

bool fsd_cache_holds_reply(fuse_req_t req, struct fsd_inode *inode,
			   const struct fuse_entry_param *reply, enum fsd_size_reply kind)
{
	struct fsd *fs = fsd_of(req);

	if (!fsd_size_holds_reply(req, inode, reply, kind))
		return false;
	wake_dropper(fs, inode, false);
	return true;
}

bool fsd_cache_holds_open(fuse_req_t req, struct fsd_inode *inode,
			  const struct fuse_entry_param *created, const struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_inode *kept = fsd_inode_find(fs, inode->id); /* the handle may end at once */
	const bool holds = fsd_size_holds_open(req, created, fi);

	if (holds)
		wake_dropper(fs, kept, false);
	fsd_inode_unref(fs, kept);
	return holds;
}

/* Without a thread the applier drops the pages itself. A write that it then waits for ends at --commit-timeout. */
static void drop_here(struct fsd *fs, struct fsd_inode *inode)
{
	report(inode, fsd_pages_drop(fs, inode->id, 0, 0));
	pthread_mutex_lock(&lock);
	inode->cache.dropped = inode->cache.outdated;
	inode->cache.is_dropping = false;
	pthread_mutex_unlock(&lock);
}

/* Waits for the drop. With `may_give_up`, for PATIENCE_S: no SQLite relies on it. Otherwise the
 * pages must go, but the size need not settle: the kernel's lock may belong to an unlink or rename
 * that waits for the applier, by a path that has changed. */
static void await_drop(const struct fsd_cache *c, bool may_give_up)
{
	struct timespec deadline;
	int rv = 0;

	clock_gettime(CLOCK_MONOTONIC, &deadline);
	deadline.tv_sec += PATIENCE_S;
	pthread_mutex_lock(&lock);
	while (!rv && c->dropped != c->outdated && !c->writes)
		rv = pthread_cond_clockwait(&changed, &lock, CLOCK_MONOTONIC, &deadline);
	while (rv && !may_give_up && c->attempted != c->outdated && !c->writes)
		pthread_cond_wait(&changed, &lock);
	pthread_mutex_unlock(&lock);
}

/* Raises the kernel's size for the file's first reader. No page can be locked before its open, which waits for the lock. */
static void raise_unless_open(struct fsd *fs, struct fsd_inode *inode)
{
	const int device_fd = fsd_session_device(fs->session);
	const unsigned ticket = fsd_size_ticket(inode);
	struct fsd_cache *c = &inode->cache;
	int rv = -EAGAIN;
	struct stat st;

	if (fsd_cache_has_pages(inode) || fsd_inode_attr(inode, &st) || !S_ISREG(st.st_mode))
		return;
	LOCK_SCOPE(lock);
	if (!c->has_pages && !c->is_dropping)
		rv = fsd_size_raise(inode, device_fd, ticket, (uint64_t)st.st_size);
	if (!rv)
		fsd_pages_drop_all(inode, device_fd); /* the empty page that this leaves */
	c->has_pages |= rv == -EAGAIN;		      /* leaves it to the thread */
}

/* Drops the pages and the attributes, and waits for that. False: a write is counted, which may keep the drop from ending. */
static bool drop_unless_write_waits(struct fsd *fs, struct fsd_inode *inode, struct wrep_file *file)
{
	struct fsd_cache *c = &inode->cache;
	bool is_done = false;
	struct dropper *d;

	if (has_writes(c))
		return false;
	/* Later, an lseek that waits for the size could keep the thread from settling. */
	if (!fsd_is_settled(inode) && wrep_file_is_regular(file))
		fsd_cache_outdate(fs, inode);
	d = dropper_start(fs, inode, drop_once_main, &is_done);
	if (!d) {
		report(inode, fsd_pages_drop(fs, inode->id, 0, 0));
		is_done = true;
	}
	LOCK_SCOPE(lock);
	c->known_end = 0;
	while (!is_done && !c->writes)
		pthread_cond_wait(&changed, &lock);
	if (!is_done)
		d->is_done = NULL;
	return is_done;
}

static void drop(struct fsd *fs, struct fsd_inode *inode, struct wrep_file *file)
{
	const bool may_wait = wrep_delegating(fs->wrep) &&
			      (wrep_file_is_ordinary(file) || wrep_file_is_uploading(file));
	struct fsd_cache *c = &inode->cache;
	bool has_pages, starts = false;

	fsd_size_doubt(inode);
	if (may_wait)
		raise_unless_open(fs, inode);
	else if (drop_unless_write_waits(fs, inode, file))
		return;
	pthread_mutex_lock(&lock);
	has_pages = c->has_pages;
	c->known_end = 0;
	if (has_pages) {
		c->outdated++;
		starts = !c->is_dropping;
		c->is_dropping = true;
	}
	pthread_mutex_unlock(&lock);
	if (!has_pages)
		report(inode,
		       fsd_session_invalidate(fs->session, inode->id, FSD_ATTRIBUTES_ONLY, 0));
	else if (starts && !dropper_start(fs, inode, dropper_main, NULL))
		drop_here(fs, inode);
	else
		await_drop(c, wrep_file_is_regular(file));
}

void fsd_cache_drop(struct fsd *fs, struct wrep_file *file)
{
	struct fsd_inode *inode = fsd_inode_find(fs, fsd_inode_number(fs, file));

	if (!inode) /* the kernel does not know the file */
		return;
	drop(fs, inode, file);
	fsd_inode_unref(fs, inode);
}
