/* The kernel's inodes, with their cached attributes and pages (fs/fuse/inode.c and file.c).
 *
 * A cached page stays until the daemon invalidates it, so an invalidation that is missing shows as stale content. A write
 * is in the cache before the daemon hears of it. A page that is not complete is locked while a request for it is under way,
 * and an invalidation waits for that.
 */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "clients/freshness.h"
#include "clients/kernel.h"
#include "closes.h"

#define REQUEST_BYTES (32 * PAGE_BYTES)
#define UNUSED_INODES_MAX 12

struct page {
	bool is_locked;
	bool is_cut; /* it is dropped when it is unlocked */
	uint8_t bytes[PAGE_BYTES];
};

/* ---- pages ---- */

static struct page *page_at(const struct inode *inode, size_t index)
{
	return index < inode->page_slots ? inode->pages[index] : NULL;
}

static struct page *page_await(struct inode *inode, size_t index)
{
	struct page *page;

	while ((page = page_at(inode, index)) && page->is_locked)
		sim_wait(&inode->pages, SIM_NEVER);
	return page;
}

static struct page *page_add(struct inode *inode, size_t index)
{
	if (index >= inode->page_slots) {
		const size_t slots = 2 * index + 16;

		inode->pages = sim_realloc(inode->pages, slots * sizeof(*inode->pages));
		memset(inode->pages + inode->page_slots, 0,
		       (slots - inode->page_slots) * sizeof(*inode->pages));
		inode->page_slots = slots;
	}
	return inode->pages[index] = sim_alloc(sizeof(struct page));
}

static void page_drop(struct inode *inode, size_t index)
{
	free(inode->pages[index]);
	inode->pages[index] = NULL;
}

static void page_unlock(struct inode *inode, size_t index, bool is_complete)
{
	inode->pages[index]->is_locked = false;
	if (!is_complete || inode->pages[index]->is_cut)
		page_drop(inode, index);
	sim_wake(&inode->pages);
}

static void pages_cut(struct inode *inode, uint64_t size)
{
	for (size_t i = size / PAGE_BYTES; i < inode->page_slots; i++) {
		struct page *page = inode->pages[i];
		const size_t kept = i == size / PAGE_BYTES ? size % PAGE_BYTES : 0;

		if (page && page->is_locked)
			page->is_cut = true;
		else if (page && kept)
			memset(page->bytes + kept, 0, PAGE_BYTES - kept);
		else if (page)
			page_drop(inode, i);
	}
}

/* ---- inodes ---- */

struct inode *inode_find(struct mount *m, uint64_t number)
{
	struct inode *inode;

	TAILQ_FOREACH(inode, &m->inodes, link)
		if (inode->number == number)
			break;
	return inode;
}

struct inode *inode_new(struct mount *m, uint64_t number)
{
	struct inode *inode = sim_alloc(sizeof(*inode));

	inode->mount = m;
	inode->number = number;
	inode->refs = 1;
	TAILQ_INSERT_TAIL(&m->inodes, inode, link);
	return inode;
}

struct inode *inode_get(struct inode *inode)
{
	inode->refs++;
	return inode;
}

static void inode_evict(struct inode *inode)
{
	assert(!inode->refs && LIST_EMPTY(&inode->locks));
	TAILQ_REMOVE(&inode->mount->inodes, inode, link);
	pages_cut(inode, 0);
	request_forget(inode);
	free(inode->pages);
	free(inode);
}

void inode_put(struct inode *inode)
{
	struct inode *each, *oldest = NULL;
	unsigned unused = 0;
	struct mount *m;

	if (!inode || --inode->refs)
		return;
	m = inode->mount;
	if (!inode->is_kept || sim_one_in(20)) {
		inode_evict(inode);
		return;
	}
	TAILQ_REMOVE(&m->inodes, inode, link);
	TAILQ_INSERT_TAIL(&m->inodes, inode, link);
	TAILQ_FOREACH(each, &m->inodes, link)
		if (!each->refs && !unused++)
			oldest = each;
	if (unused > UNUSED_INODES_MAX)
		inode_evict(oldest);
}

void inodes_drop(struct mount *m)
{
	while (!TAILQ_EMPTY(&m->inodes))
		// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): an evicted inode has left the list
		inode_evict(TAILQ_FIRST(&m->inodes));
}

void inode_lock(struct inode *inode)
{
	inode->waiting_writers++;
	while (inode->users)
		sim_wait(&inode->users, SIM_NEVER);
	inode->waiting_writers--;
	inode->users = -1;
}

void inode_lock_shared(struct inode *inode)
{
	while (inode->users < 0 || inode->waiting_writers)
		sim_wait(&inode->users, SIM_NEVER);
	inode->users++;
}

void inode_unlock(struct inode *inode)
{
	inode->users = inode->users < 0 ? 0 : inode->users - 1;
	if (!inode->users)
		sim_wake(&inode->users);
}

/* ---- attributes ---- */

static uint64_t size_of(const struct inode *inode)
{
	return (uint64_t)inode->st.st_size;
}

void inode_forget_stat(struct inode *inode)
{
	inode->st_is_valid = false;
	inode->st_version = ++inode->mount->st_version;
}

void inode_set_size(struct inode *inode, uint64_t size)
{
	inode_forget_stat(inode);
	inode->st.st_size = (off_t)size;
	pages_cut(inode, 0);
}

/* The caller gets the answer. The cache gets it only if nothing newer has come meanwhile. A new inode always gets the size, as
 * in fuse_init_inode(). */
int inode_stat(struct inode *inode, bool force, struct stat *st)
{
	const uint64_t version = inode->mount->st_version;
	bool is_cacheable = false;
	int rv;

	if (inode->st_is_valid && !force) {
		*st = inode->st;
		return 0;
	}
	rv = force ? 0 : strict_admit_read(inode); /* forced ones come with another answer */
	if (!rv)
		rv = request_getattr(inode, st, &is_cacheable);
	/* As fusefs/core/size.c, which raises the kernel's size before the reply, except for SQLite's files. */
	if (!rv && st->st_size > inode->st.st_size && (uint64_t)st->st_size <= inode->taken_end &&
	    !inode->is_kept && wrep_file_kind(inode->file) != WREP_JOURNAL)
		inode->st.st_size = st->st_size;
	/* While a cached write that extends the file waits for its delegation, reads end at the previous size. */
	if (!rv && inode->size_is_unstable && st->st_size > inode->st.st_size)
		freshness_excuse();
	if (!rv && !inode->st.st_mode && !size_of(inode))
		inode->st = *st;
	if (rv || inode->st_version > version || inode->size_is_unstable)
		return rv;
	if (st->st_size != inode->st.st_size)
		pages_cut(inode, (uint64_t)st->st_size);
	inode->st = *st;
	inode->st_is_valid = is_cacheable;
	inode->st_version = ++inode->mount->st_version;
	return 0;
}

void inode_invalidate(struct inode *inode, uint64_t off, uint64_t len)
{
	const size_t end = len ? (off + len - 1) / PAGE_BYTES + 1 : SIZE_MAX;

	inode_forget_stat(inode);
	if (off >= WREP_BEYOND_ALL_PAGES)
		return;
	fsd_refill_drop_begin(&inode->refill);
	for (size_t i = off / PAGE_BYTES; i < end && i < inode->page_slots; i++)
		if (page_await(inode, i))
			page_drop(inode, i);
	fsd_refill_drop_end(&inode->refill);
}

void inode_drop(struct inode *inode)
{
	inode->drops++;
	inode_forget_stat(inode);
	pages_cut(inode, 0);
}

/* Now and then takes the unlocked pages around `off` out of the cache. That is either a drop or the kernel's reclaim. The
 * daemon does not see a reclaim, which spares the pages of a write. */
static void drop_at_random(struct inode *inode, uint64_t off)
{
	const size_t index = off / PAGE_BYTES;

	if (!inode->mount->drop_odds || !sim_one_in(inode->mount->drop_odds))
		return;
	if (inode->users < 0 || sim_one_in(2)) {
		fsd_refill_drop_begin(&inode->refill);
		fsd_refill_drop_end(&inode->refill);
	}
	sim_trace("drops pages of inode %llu around page %zu", (unsigned long long)inode->number,
		  index);
	for (size_t i = index - MIN(index, 2); i < MIN(index + 4, inode->page_slots); i++)
		if (inode->pages[i] && !inode->pages[i]->is_locked)
			page_drop(inode, i);
}

/* ---- reading ---- */

/* A short answer tells where the file ends. */
static int page_fill(struct open_file *f, size_t index)
{
	struct inode *inode = f->inode;
	const uint64_t version = inode->mount->st_version, off = index * PAGE_BYTES;
	struct page *page = page_add(inode, index);
	ssize_t got;

	page->is_locked = true;
	fsd_refill_read(&inode->refill, (struct fsd_extent){off, off + PAGE_BYTES},
			process_visible_tid());
	got = request_read(f, page->bytes, PAGE_BYTES, off);
	if (got >= 0 && (size_t)got < PAGE_BYTES) {
		memset(page->bytes + got, 0, PAGE_BYTES - (size_t)got);
		if (inode->st_version <= version && !inode->size_is_unstable &&
		    off + (size_t)got < size_of(inode)) {
			inode->st.st_size = (off_t)(off + (size_t)got);
			inode->st_version = ++inode->mount->st_version;
		}
	}
	page_unlock(inode, index, got >= 0);
	return got < 0 ? (int)got : 0;
}

ssize_t cache_read(struct open_file *f, void *buf, size_t len, uint64_t off)
{
	struct inode *inode = f->inode;
	size_t done = 0;
	struct stat st;
	int rv = 0;

	if (f->reads_directly) {
		rv = strict_admit_read(inode);
		return rv ? rv : request_read(f, buf, len, off);
	}
	drop_at_random(inode, off);
	if (off + len > size_of(inode))
		rv = inode_stat(inode, false, &st);
	while (!rv && done < len && off + done < size_of(inode)) {
		const uint64_t at = off + done;
		const struct page *page = page_await(inode, at / PAGE_BYTES);
		size_t part = MIN(len - done, PAGE_BYTES - at % PAGE_BYTES);

		if (!page) {
			rv = page_fill(f, at / PAGE_BYTES);
		} else if (at < size_of(inode)) {
			part = MIN(part, size_of(inode) - at);
			memcpy((uint8_t *)buf + done, page->bytes + at % PAGE_BYTES, part);
			done += part;
		}
	}
	return done ? (ssize_t)done : rv;
}

/* ---- writing ---- */

/* Copies the bytes of one request into the cache, and shortens `w` to them. Returns true if the request ends in a page that
 * is not complete, which is then locked. */
static bool fill_request(struct inode *inode, struct write_request *w)
{
	const size_t len = w->len;

	for (w->len = 0; w->len < len;) {
		const uint64_t at = w->off + w->len;
		const size_t part = MIN(len - w->len, PAGE_BYTES - at % PAGE_BYTES);
		struct page *page = page_await(inode, at / PAGE_BYTES);

		if (!page) {
			page = page_add(inode, at / PAGE_BYTES);
			page->is_locked = part < PAGE_BYTES;
		}
		memcpy(page->bytes + at % PAGE_BYTES, (const uint8_t *)w->buf + w->len, part);
		w->len += part;
		if (page->is_locked)
			return true;
	}
	return false;
}

/* As fusefs/core/after_write.c. */
static void store_zeros(struct inode *inode, uint64_t off, uint64_t end)
{
	for (size_t i = (off + PAGE_BYTES - 1) / PAGE_BYTES; (i + 1) * PAGE_BYTES <= end; i++) {
		struct page *page = page_await(inode, i);

		if (page)
			memset(page->bytes, 0, PAGE_BYTES);
		else
			page_add(inode, i);
	}
	inode->st.st_size = (off_t)MAX(size_of(inode), end);
}

/* As fusefs/core/after_write.c, behind a write that ends at `end`. */
static void store_spoiled(struct inode *inode, uint64_t end, struct wrep_spoiled spoiled)
{
	sim_count("WAL frames that were valid before they were written");
	if (spoiled.off / PAGE_BYTES <= (end - 1) / PAGE_BYTES) {
		inode_invalidate(inode, spoiled.off, spoiled.end - spoiled.off);
		return;
	}
	for (uint64_t at = spoiled.off, part; at < spoiled.end; at += part) {
		struct page *page = page_await(inode, at / PAGE_BYTES);

		part = MIN(spoiled.end - at, PAGE_BYTES - at % PAGE_BYTES);
		if (!page && part == PAGE_BYTES)
			page = page_add(inode, at / PAGE_BYTES);
		if (page)
			memset(page->bytes + at % PAGE_BYTES, spoiled.byte, part);
	}
	inode->st.st_size = (off_t)MAX(size_of(inode), spoiled.end);
}

/* The time between the copy into the cache and the request's arrival. */
static void travel(struct inode *inode, uint64_t off)
{
	const uint64_t pause_ms = sim_setting("write-pause-ms", 0); /* widens that window */

	drop_at_random(inode, off);
	inode->written_at = off;
	if (!inode->is_write_awaited)
		return;
	inode->is_write_awaited = false;
	sim_wake(&inode->written_at);
	if (pause_ms || sim_one_in(2))
		sim_sleep(sim_below((pause_ms ? pause_ms : 5) * SIM_MS));
}

/* Sends a write whose bytes are in the cache, as fusefs/ops/file.c and fsd_refusals_probe(). */
static int send_cached(struct open_file *f, struct write_request *w)
{
	struct inode *inode = f->inode;
	const struct fsd_extent bytes = {w->off, w->off + w->len};
	enum fsd_refilled refilled;
	const struct page *last;

	travel(inode, w->off);
	refilled = fsd_refill_write_begin(&inode->refill, bytes, process_visible_tid());
	last = page_at(inode, (bytes.end - 1) / PAGE_BYTES);
	if (refilled == FSD_REFILLED_LAST && (bytes.end % PAGE_BYTES || w->len < PAGE_BYTES) &&
	    (!last || last->is_locked) && !wrep_file_is_ordinary(inode->file) &&
	    !wrep_handle_may_upload(inode->file, &f->handle, w->len)) {
		sim_count("writes that SQLite has to repeat after a drop");
		return -EINTR;
	}
	return request_write(f, w);
}

/* A refused or refilled write leaves the cache before it is answered, as in fusefs/core/after_write.c. */
static int write_one(struct open_file *f, struct write_request *w)
{
	struct inode *inode = f->inode;
	const unsigned drops = inode->drops;
	const bool has_locked = w->is_cached && fill_request(inode, w);
	const uint64_t end = w->off + w->len;
	const int rv = w->is_cached ? send_cached(f, w) : request_write(f, w);
	const enum fsd_refilled refilled = fsd_refill_write_end(&inode->refill);

	assert(!has_locked || refilled != FSD_REFILLED_UNLOCKED);
	if (refilled)
		sim_count("writes whose pages a reader may have refilled");
	if (has_locked)
		page_unlock(inode, (end - 1) / PAGE_BYTES, false);
	if (w->forget_file || drops != inode->drops || ((rv || refilled) && w->spoiled.off))
		inode_invalidate(inode, 0, 0);
	else if (rv || refilled || !w->is_cached)
		inode_invalidate(inode, w->off, w->len);
	else if (w->spoiled.off)
		store_spoiled(inode, end, w->spoiled);
	else if (w->longer)
		store_zeros(inode, end, w->longer);
	if (w->hides_growth)
		request_show_growth(f);
	fsd_refill_write_end(&inode->refill);
	return rv;
}

/* As fusefs/ops/open.c. */
static bool is_cached(const struct open_file *f)
{
	const int flags = f->handle.flags;

	return (flags & O_ACCMODE) != O_WRONLY && !f->reads_directly &&
	       (!(flags & O_APPEND) || f->inode->mount->caches_appends);
}

ssize_t cache_write(struct open_file *f, const void *buf, size_t len, uint64_t off)
{
	struct inode *inode = f->inode;
	size_t done = 0;
	int rv = 0;

	if (f->handle.flags & O_APPEND)
		off = size_of(inode);
	inode->size_is_unstable = is_cached(f) && off + len > size_of(inode);
	while (!rv && done < len && !(done && process_self()->is_killed)) {
		struct write_request w = {
			.buf = (const uint8_t *)buf + done,
			.len = MIN(len - done, REQUEST_BYTES),
			.off = off + done,
			.is_cached = is_cached(f),
		};

		rv = write_one(f, &w);
		done += rv ? 0 : w.len;
	}
	if (done)
		inode->st.st_size = (off_t)MAX(size_of(inode), off + done);
	inode->size_is_unstable = false;
	inode->taken_end = 0;
	inode_forget_stat(inode);
	return done ? (ssize_t)done : rv;
}
