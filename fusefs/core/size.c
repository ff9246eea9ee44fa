/* See size.h. */
#include "core/size.h"

#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <xxhash.h>
#include "core/admission.h"
#include "core/inode.h"
#include "core/settle.h"
#include "mount/session.h"
#include "node/task.h"
#include "scope.h"

/* A refresh can wait for a page that a blocked write has locked. The reply then goes ahead. */
#define PATIENCE_MS 1000

enum state {
	KNOWN,
	UNKNOWN,
	REFRESHING, /* becomes KNOWN, unless a change makes it UNKNOWN first */
};

struct fsd_held_reply {
	struct fsd *fs;
	fuse_req_t req;		 /* NULL once answered */
	struct fsd_inode *inode; /* the request keeps it */
	bool is_change;
	struct fuse_entry_param entry;
	struct fsd_task late;
	struct fsd_held_reply *next;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* a leaf; every `state` and `held` */

static uint32_t rights_of(const struct stat *st)
{
	const uint32_t rights[] = {st->st_mode, st->st_uid, st->st_gid};

	return (uint32_t)XXH3_64bits(rights, sizeof(rights));
}

void fsd_size_doubt(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	inode->cache.size.state = UNKNOWN;
}

void fsd_size_opened(struct fsd_inode *inode, int flags)
{
	if ((flags & O_ACCMODE) == O_RDWR && wrep_file_is_ordinary(inode->file))
		inode->cache.size.may_be_mapped = true;
	if ((flags & O_TRUNC) && inode->cache.size.bytes)
		fsd_size_doubt(inode);
}

void fsd_size_written(struct fsd_inode *inode, uint64_t end)
{
	struct fsd_size *size = &inode->cache.size;

	if (!size->may_be_mapped)
		return;
	LOCK_SCOPE(lock);
	if (end > size->bytes)
		size->bytes = end;
}

void fsd_size_told(struct fsd_inode *inode, const struct stat *st)
{
	struct fsd_size *size = &inode->cache.size;
	LOCK_SCOPE(lock);

	size->bytes = (uint64_t)st->st_size;
	size->rights = rights_of(st);
	if (size->state == REFRESHING)
		size->state = UNKNOWN;
}

/* May the kernel accept these attributes? */
static bool admit(struct fsd_size *size, const struct stat *st)
{
	const uint32_t rights = rights_of(st);

	if (!size->may_be_mapped) {
		size->bytes = (uint64_t)st->st_size;
		size->rights = rights;
		return true;
	}
	LOCK_SCOPE(lock);
	if (size->state == KNOWN && size->bytes == (uint64_t)st->st_size) {
		size->rights = rights;
		return true;
	}
	if (size->rights == rights)
		return false;
	/* The change of size may void this reply, so the rights do not count as delivered yet. */
	size->rights = 0;
	if (size->state != REFRESHING) {
		size->bytes = (uint64_t)st->st_size;
		size->state = KNOWN;
	}
	return true;
}

static int send_reply(void *arg)
{
	struct fsd_held_reply *held = arg;
	struct fsd *fs = held->fs;

	if (!held->req || !fsd_enter_as(fs, NULL, true)) /* the end of the mount ends the request */
		return FSD_TASK_IDLE;
	if (held->is_change) {
		fsd_settle_tell(held->inode);
		fsd_size_told(held->inode, &held->entry.attr);
	} else {
		fsd_session_invalidate(fs->session, held->inode->id, FSD_ATTRIBUTES_ONLY, 0);
	}
	if (!held->entry.ino)
		fuse_reply_attr(held->req, &held->entry.attr, 0);
	else if (fuse_reply_entry(held->req, &held->entry))
		fsd_inode_forget(fs, held->entry.ino, 1);
	held->req = NULL;
	fsd_leave(fs);
	return FSD_TASK_IDLE;
}

/* The reply to a change cannot be voided, so it must not change the size. May block. */
static void take_kernel_size(struct fsd_held_reply *held)
{
	const off_t own =
		held->is_change && held->req ? fsd_kernel_size(held->fs, held->inode->id) : -1;

	if (own >= 0)
		held->entry.attr.st_size = own;
}

static int send_late_reply(void *arg)
{
	struct fsd_held_reply *held = arg;

	if (!fsd_enter_as(held->fs, NULL, true))
		return FSD_TASK_IDLE;
	take_kernel_size(held);
	fsd_leave(held->fs);
	return send_reply(held);
}

/* False: out of memory. */
static bool hold(fuse_req_t req, struct fsd_inode *inode, const struct fuse_entry_param *reply,
		 bool is_change)
{
	struct fsd_held_reply *held = malloc(sizeof(*held));

	if (!held)
		return false;
	*held = (struct fsd_held_reply){.fs = fsd_of(req),
					.req = req,
					.inode = inode,
					.is_change = is_change,
					.entry = *reply};
	if (is_change) /* the refresh must not wait for this reply */
		fsd_settle_heard(held->fs, inode);
	fsd_task_start(&held->late, is_change ? FSD_ON_WORKER : FSD_ON_TIMER, send_late_reply, held,
		       PATIENCE_MS);
	LOCK_SCOPE(lock);
	held->next = inode->cache.size.held;
	inode->cache.size.held = held;
	return true;
}

bool fsd_size_holds_reply(fuse_req_t req, struct fsd_inode *inode,
			  const struct fuse_entry_param *reply)
{
	struct fsd *fs = fsd_of(req);

	if (!inode->file || fsd_is_internal_open(fs, req)) /* those replies are always voided */
		return false;
	if (admit(&inode->cache.size, &reply->attr) || !wrep_file_is_ordinary(inode->file))
		return false;
	if (!fsd_is_internal(fs, req) && hold(req, inode, reply, false))
		return true;
	fsd_session_invalidate(fs->session, inode->id, FSD_ATTRIBUTES_ONLY, 0);
	return false;
}

bool fsd_size_holds_change(fuse_req_t req, struct fsd_inode *inode,
			   const struct fuse_entry_param *reply)
{
	const struct fsd_size *size = &inode->cache.size;
	bool is_same;

	if (!size->may_be_mapped)
		return false;
	pthread_mutex_lock(&lock);
	is_same = size->state == KNOWN && size->bytes == (uint64_t)reply->attr.st_size;
	pthread_mutex_unlock(&lock);
	return !is_same && wrep_file_is_ordinary(inode->file) && hold(req, inode, reply, true);
}

bool fsd_size_is_awaited(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	return inode->cache.size.held;
}

struct fsd_held_reply *fsd_size_refresh_begin(struct fsd_inode *inode)
{
	struct fsd_size *size = &inode->cache.size;
	LOCK_SCOPE(lock);
	struct fsd_held_reply *replies = size->held;

	size->held = NULL;
	size->state = REFRESHING;
	size->bytes = 0;
	return replies;
}

void fsd_size_refresh_end(struct fsd_inode *inode, off_t bytes, struct fsd_held_reply *replies,
			  bool may_wait)
{
	struct fsd_size *size = &inode->cache.size;

	pthread_mutex_lock(&lock);
	size->state = size->state == REFRESHING && bytes >= 0 ? KNOWN : UNKNOWN;
	if (bytes > (off_t)size->bytes)
		size->bytes = (uint64_t)bytes;
	pthread_mutex_unlock(&lock);
	while (replies) {
		struct fsd_held_reply *held = replies;

		replies = held->next;
		fsd_task_stop(&held->late);
		if (may_wait)
			take_kernel_size(held);
		send_reply(held);
		free(held);
	}
}
