/* Writes the record. Behind the closed gate no inode, handle or lock changes. */
#include "reload/record.h"

#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "array.h"
#include "core/handle.h"
#include "core/inode.h"
#include "mount/session.h"
#include "ops/ops.h"
#include "reload/reload.h"
#include "whole.h"

static_assert(FSD_RECORD_VERSION == 1 && (sizeof(long) < 8 || sizeof(struct fsd_item) == 128),
	      "another record needs a new version");

struct writer {
	char *bytes;
	size_t used, room;
	int error;
};

/* The descriptors that the record names. */
static int *passed;
static size_t passed_count, passed_room;

static void put(struct writer *w, struct fsd_item item, const char *text)
{
	item.text_bytes = text ? roundup(strlen(text) + 1, alignof(struct fsd_item)) : 0;
	if (!w->error)
		w->error = rlog_array_reserve(&w->bytes, &w->room,
					      w->used + sizeof(item) + item.text_bytes, 1);
	if (w->error)
		return;
	memcpy(w->bytes + w->used, &item, sizeof(item));
	if (text)
		strncpy(w->bytes + w->used + sizeof(item), text, item.text_bytes);
	w->used += sizeof(item) + item.text_bytes;
}

/* A copy of `fd` that survives execve(2), or -1. */
static int pass_on(struct writer *w, int fd)
{
	if (!w->error)
		w->error = rlog_array_reserve(&passed, &passed_room, passed_count + 1,
					      sizeof(*passed));
	fd = w->error ? -1 : dup(fd);
	if (fd >= 0)
		passed[passed_count++] = fd;
	else if (!w->error)
		w->error = -errno;
	return fd;
}

void fsd_record_discard(void)
{
	while (passed_count)
		close(passed[--passed_count]);
}

static void put_inode(struct fsd *fs, struct writer *w, struct fsd_inode *inode, uint64_t lookups)
{
	struct fsd_recorded_inode r = {.lookups = lookups,
				       .kept_as = inode->kept_as,
				       .size = fsd_size_known(inode),
				       .store_losses = inode->store_losses,
				       .reported_store_losses = inode->reported_store_losses,
				       .owner = inode->owner,
				       .backing_id = fs->cached_shm ? 0 : inode->backing_id,
				       .is_open = inode->file ? inode->handles
							      : fsd_inode_may_be_open(fs, inode),
				       .is_known = inode->is_known,
				       .has_pages = fsd_cache_has_pages(inode),
				       .has_had_flock = inode->has_had_flock};
	char path[WREP_PATH_MAX + 1];

	if (inode->dir)
		wrep_carry_dir(inode->dir, &r.file, path);
	else
		wrep_carry_file(inode->file, r.is_open, &r.file, path);
	if (r.file.fd >= 0)
		r.file.fd = pass_on(w, r.file.fd);
	/* Other nodes may commit without this one from now on. The name cache has dropped the attributes of regular files. */
	if (!r.file.is_regular)
		fsd_session_invalidate(fs->session, inode->id, FSD_ATTRIBUTES_ONLY, 0);
	put(w, (struct fsd_item){FSD_ITEM_INODE, .number = inode->id, .inode = r}, path);
}

static int put_name(void *w, const char *name, mode_t type)
{
	put(w, (struct fsd_item){FSD_ITEM_NAME, .name_type = type}, name);
	return 0;
}

static void put_handle(struct writer *w, const struct fsd_handle *h)
{
	const struct fsd_recorded_handle r = {.inode = h->inode ? h->inode->id : 0,
					      .opened_version = h->wrep.opened_version,
					      .flags = h->wrep.flags,
					      .thread = h->wrep.opener,
					      .process = h->wrep.opener_process,
					      .flock_process = h->flock_process,
					      .stale_for = h->stale_for,
					      .roles = h->wrep.roles,
					      .counter = h->wrep.counter,
					      .doubted_counter = h->wrep.doubted_counter,
					      .store_losses = h->store_losses,
					      .opener = h->opener,
					      .io = h->io,
					      .closes_unseen = h->wrep.closes_unseen,
					      .was_synced = h->wrep.was_synced,
					      .refused = h->wrep.refused,
					      .lost = h->wrep.lost,
					      .is_broken = h->wrep.is_broken,
					      .may_be_late = h->wrep.may_be_late,
					      .syncs = h->wrep.syncs,
					      .may_drop = h->may_drop,
					      .has_flock = h->has_flock,
					      .is_listing_cached =
						      h->listing && fsd_listing_is_cached(h)};

	put(w, (struct fsd_item){FSD_ITEM_HANDLE, .number = h->number, .handle = r}, NULL);
	if (h->listing)
		fsd_listing_each(h, put_name, w);
}

static void put_lock(void *w, const struct wrep_carried_lock *lock)
{
	put(w,
	    (struct fsd_item){FSD_ITEM_LOCK, .number = fsd_handle_around(lock->handle)->number,
			      .lock = *lock},
	    NULL);
}

static void put_copier(void *w, uint64_t id, pid_t process, uint64_t version)
{
	put(w, (struct fsd_item){FSD_ITEM_COPIER, .number = id, .copier = {version, process}},
	    NULL);
}

int fsd_record_write(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE])
{
	const struct fsd_handle *handle;
	struct fsd_inode *inode;
	struct writer w = {};
	uint64_t lookups;

	put(&w, (struct fsd_item){FSD_ITEM_VERSION, .number = FSD_RECORD_VERSION}, NULL);
	for (uint32_t cursor = 0; (inode = fsd_inodes_next(fs, &cursor, &lookups));
	     fsd_inode_unref(fs, inode))
		put_inode(fs, &w, inode, lookups);
	fsd_session_invalidate(fs->session, FUSE_ROOT_ID, FSD_ATTRIBUTES_ONLY, 0);
	for (uint64_t number = 0; (handle = fsd_handle_after(fs, number)); number = handle->number)
		put_handle(&w, handle);
	wrep_carry_ranges(fs->wrep, put_lock, &w);
	wrep_carry_flocks(fs->wrep, put_lock, &w);
	wrep_carry_copiers(fs->wrep, put_copier, &w);
	if (!w.error)
		w.error = rlog_write_all(fd, w.bytes, w.used, 0);
	free(w.bytes);
	return w.error ? fsd_fail(errmsg, w.error, "cannot record the open files: %s",
				  strerror(-w.error))
		       : 0;
}
