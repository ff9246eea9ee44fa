/* The table of handles grows in blocks that never move, so a lookup is two array accesses. */
#include "core/handle.h"

#include <assert.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdlib.h>
#include "base/process.h"
#include "base/stop.h"
#include "closes.h"
#include "core/inode.h"
#include "core/pages.h"
#include "core/shm.h"
#include "guarded.h"
#include "mount/session.h"
#include "scope.h"

#define BLOCK_HANDLES 1024
#define MAX_BLOCKS 65536 /* only the used part of the array occupies memory */

struct fsd_handles {
	pthread_mutex_t lock; /* a leaf */
	LIST_HEAD(, fsd_handle) unused GUARDED_BY(lock);
	uint64_t last_number GUARDED_BY(lock);
	_Atomic long of_apps, of_directories;
	_Atomic bool last_close_wakes;
	_Atomic(struct fsd_handle *) blocks[MAX_BLOCKS];
};

struct fsd_handles *fsd_handles_new(void)
{
	struct fsd_handles *all = calloc(1, sizeof(*all));

	if (all)
		pthread_mutex_init(&all->lock, NULL);
	return all;
}

/* Adds a record with the next number in front of the unused ones. NULL: out of memory. */
static struct fsd_handle *add_unused(struct fsd_handles *all) REQUIRES(all->lock)
{
	const uint64_t number = all->last_number + 1, block = number / BLOCK_HANDLES;
	struct fsd_handle *handle;

	if (block == MAX_BLOCKS)
		return NULL;
	if (!all->blocks[block])
		all->blocks[block] = calloc(BLOCK_HANDLES, sizeof(*handle));
	if (!all->blocks[block])
		return NULL;
	handle = &all->blocks[block][number % BLOCK_HANDLES];
	handle->number = all->last_number = number;
	LIST_INSERT_HEAD(&all->unused, handle, entry);
	return handle;
}

struct fsd_handle *fsd_handle_new(struct fsd *fs, enum fsd_opener opener, int flags)
{
	struct fsd_handles *all = fs->handles;
	struct fsd_handle *handle;

	pthread_mutex_lock(&all->lock);
	handle = LIST_EMPTY(&all->unused) ? add_unused(all) : LIST_FIRST(&all->unused);
	if (handle) { /* fsd_handles_next() reads every record */
		LIST_REMOVE(handle, entry);
		*handle = (struct fsd_handle){.number = handle->number,
					      .opener = opener,
					      .is_used = true,
					      .wrep.flags = flags};
	}
	pthread_mutex_unlock(&all->lock);
	if (!handle)
		return NULL;
	if (opener == FSD_BY_READER)
		all->of_directories++;
	if (opener == FSD_BY_APPLICATION)
		all->of_apps++;
	return handle;
}

int fsd_handle_reserve(struct fsd *fs, uint64_t number, enum fsd_opener opener, int flags) UNCHECKED
{
	assert(number > fs->handles->last_number);
	while (fs->handles->last_number < number)
		if (!add_unused(fs->handles))
			return -ENOMEM;
	return fsd_handle_new(fs, opener, flags) ? 0 : -ENOMEM;
}

struct fsd_handle *fsd_handle_at(struct fsd *fs, uint64_t number)
{
	struct fsd_handle *handle;
	uint64_t own;

	assert(number / BLOCK_HANDLES < MAX_BLOCKS);
	handle = &fs->handles->blocks[number / BLOCK_HANDLES][number % BLOCK_HANDLES];
	own = atomic_load_explicit(&handle->number, memory_order_acquire);
	assert(own && own == number);
	return handle;
}

struct fsd_handle *fsd_handle_of(struct fsd *fs, const struct fuse_file_info *fi)
{
	return fsd_handle_at(fs, fi->fh);
}

const struct fsd_handle *fsd_handle_around(const struct wrep_handle *wrep)
{
	return (const struct fsd_handle *)((const char *)wrep - offsetof(struct fsd_handle, wrep));
}

const struct fsd_handle *fsd_handle_after(struct fsd *fs, uint64_t number)
{
	LOCK_SCOPE(fs->handles->lock);

	while (++number <= fs->handles->last_number)
		if (fsd_handle_at(fs, number)->is_used)
			return fsd_handle_at(fs, number);
	return NULL;
}

void fsd_handle_describe(struct fsd_handle *handle, struct fuse_file_info *fi)
{
	fi->fh = handle->number;
	if (handle->opener == FSD_BY_APPLICATION)
		handle->store_losses = handle->inode->store_losses;
	/* This publishes the record to fsd_handle_of(): C knows nothing of the order that the kernel keeps. */
	atomic_store_explicit(&handle->number, fi->fh, memory_order_release);
	if (handle->opener == FSD_BY_READER)
		return;
	if (handle->opener == FSD_BY_APPLICATION) {
		atomic_store(&handle->open_inode, handle->inode->id);
		handle->inode->handles++;
		handle->inode->opens[(handle->wrep.flags & O_ACCMODE) != O_RDONLY]++;
	}
	/* A killed daemon closes its own files while it no longer answers: no FLUSH for those. */
	fsd_fi_set_noflush(fi, handle->opener != FSD_BY_APPLICATION || handle->wrep.closes_unseen);
	/* What changes is dropped by name (host.c). The backing file of a cached -shm never has anything newer. */
	fi->keep_cache = handle->io != FSD_IO_PASSTHROUGH && !handle->drops_cache;
	fi->direct_io = handle->io == FSD_IO_UNCACHED;
	/* The kernel drops all pages at an open without keep_cache, and at each mmap(2) of a handle that bypasses the cache. */
	if (handle->drops_cache || (fi->direct_io && (handle->wrep.flags & O_ACCMODE) != O_WRONLY)) {
		fsd_pages_drop_begin(handle->inode);
		handle->may_drop = true;
	}
}

static void end_drops(struct fsd_handle *handle)
{
	if (handle->may_drop && atomic_exchange(&handle->may_drop, false))
		fsd_pages_drop_end(handle->inode);
}

void fsd_handle_note_use(struct fsd_handle *handle)
{
	if (handle->io == FSD_IO_CACHED)
		end_drops(handle);
}

bool fsd_is_closed_database(const struct fsd_inode *inode)
{
	return (!inode->handles || inode->is_unannounced) && wrep_file_is_database(inode->file);
}

void fsd_handle_close(struct fsd *fs, struct fsd_handle *handle, fuse_req_t req)
{
	struct fsd_handles *all = fs->handles;
	bool of_app;

	if (!handle)
		return;
	of_app = handle->opener == FSD_BY_APPLICATION;
	if (handle->opener == FSD_BY_READER)
		all->of_directories--;
	/* The kept attributes have to go before the release, after which no commit waits for this node. */
	if (atomic_exchange(&handle->open_inode, 0) && !--handle->inode->handles &&
	    fs->strict_reads && wrep_file_is_database(handle->inode->file))
		fsd_session_invalidate(fs->session, handle->inode->id, FSD_ATTRIBUTES_ONLY, 0);
	assert(!of_app || atomic_load(&all->of_apps) > 0);
	if (handle->io == FSD_IO_CACHED_SHM || handle->io == FSD_IO_PASSTHROUGH)
		fsd_shm_release(fs, req, handle->inode);
	end_drops(handle);
	if (handle->is_open)
		wrep_file_release(handle->inode->file, &handle->wrep, !of_app);
	if (handle->inode)
		fsd_inode_unref(fs, handle->inode);
	pthread_mutex_lock(&all->lock);
	handle->is_used = false;
	LIST_INSERT_HEAD(&all->unused, handle, entry);
	pthread_mutex_unlock(&all->lock);
	if (of_app && atomic_fetch_sub(&all->of_apps, 1) == 1 &&
	    atomic_exchange(&all->last_close_wakes, false))
		fsd_stop_wake(fs->stop);
}

bool fsd_handles_next(struct fsd *fs, uint64_t *cursor, struct fsd_open_handle *out)
{
	struct fsd_handles *all = fs->handles;
	const struct fsd_handle *h;

	for (out->inode = 0; !out->inode;) {
		LOCK_SCOPE(all->lock);
		if (++*cursor > all->last_number)
			return false;
		h = &all->blocks[*cursor / BLOCK_HANDLES][*cursor % BLOCK_HANDLES];
		*out = (struct fsd_open_handle){.inode = h->open_inode,
						.is_writable = (h->wrep.flags & O_ACCMODE) != O_RDONLY,
						.is_readable = (h->wrep.flags & O_ACCMODE) != O_WRONLY,
						.stale_for = h->stale_for};
		if (out->inode) {
			out->opener = h->wrep.opener;
			out->opener_process = h->wrep.opener_process;
		}
	}
	return true;
}

bool fsd_handles_may_map(struct fsd *fs, uint64_t inode)
{
	struct fsd_open_handle handle;
	uint64_t cursor = 0;

	while (fsd_handles_next(fs, &cursor, &handle))
		if (handle.inode == inode && handle.is_writable && handle.is_readable)
			return true;
	return false;
}

bool fsd_handle_has_lost_stores(const struct fsd_handle *handle)
{
	return handle->opener == FSD_BY_APPLICATION && (handle->wrep.flags & O_ACCMODE) == O_RDWR &&
	       handle->store_losses != handle->inode->store_losses;
}

bool fsd_handle_note_loss(struct fsd_handle *handle, pid_t tid, int result)
{
	if (result != -EIO ||
	    !(fsd_handle_has_lost_stores(handle) || wrep_handle_is_broken(handle->inode->file, &handle->wrep)))
		return false;
	handle->stale_for = tid ? fsd_process_of(tid) : FSD_SOME_HOLDER;
	return true;
}

long fsd_directory_opens(struct fsd *fs)
{
	return atomic_load(&fs->handles->of_directories);
}

long fsd_app_opens_watch(struct fsd *fs)
{
	atomic_store(&fs->handles->last_close_wakes, true);
	return fsd_app_opens(fs);
}

long fsd_app_opens(struct fsd *fs)
{
	return atomic_load(&fs->handles->of_apps);
}
