/* See size.h. */
#include "core/size.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdlib.h>
#include <unistd.h>
#include "base/process.h"
#include "base/task.h"
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/settle.h"
#include "mount/numbers.h"
#include "mount/session.h"
#include "scope.h"

#define LOOK_MS 20
/* A refresh can wait for a page that a blocked write has locked. A reply that is safe without the refresh then goes ahead. */
#define PATIENCE_MS 1000
#define GIVE_UP_MS 60000 /* any other request fails */
#define ANY_SIZE UINT64_MAX

enum state {
	NEW, /* the first reply makes the kernel's inode */
	KNOWN,
	EXPECTED, /* KNOWN once the call of `mover` has returned */
	UNKNOWN,
	REFRESHING, /* becomes KNOWN, unless a change makes it UNKNOWN first */
};

struct fsd_size_wait {
	struct fsd *fs;
	fuse_req_t req;		 /* NULL once answered */
	struct fsd_inode *inode; /* the request keeps it */
	enum fsd_size_reply kind;
	struct fuse_entry_param entry;
	struct fuse_file_info opened; /* FSD_SIZE_OPENS */
	struct fsd_task watch;
	int waited_ms;
	bool is_seek, is_database;
	struct fsd_size_wait *next;
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER; /* every struct fsd_size */

/* ---- the kernel's size -------------------------------------------------------------------------- */

static bool is_wal_or_journal(const struct fsd_inode *inode)
{
	const enum wrep_kind kind = wrep_file_kind(inode->file);

	return kind == WREP_WAL || kind == WREP_JOURNAL;
}

/* Is it a database, -wal or -journal? A -shm either has no cache, or changes its size only through the kernel. */
static bool has_sqlite_pages(const struct fsd_inode *inode)
{
	return wrep_file_kind(inode->file) == WREP_DB || is_wal_or_journal(inode);
}

static bool is_tracked(const struct fsd_size *size)
{
	return size->state == KNOWN || size->state == EXPECTED;
}

/* May a call that has its reply still give the kernel another size than `bytes`? */
static bool may_be_cut(const struct fsd_inode *inode, uint64_t bytes) REQUIRES(lock)
{
	return !fsd_is_settled(inode) && inode->cache.size.cut_at != bytes;
}

static void note_cut(struct fsd_size *size, pid_t tid, uint64_t bytes) REQUIRES(lock)
{
	size->bytes = size->cut_at = bytes;
	size->mover = tid;
	size->cuts++;
	size->padded_from = 0;
}

int64_t fsd_size_known(const struct fsd_inode *inode)
{
	const struct fsd_size *size = &inode->cache.size;
	LOCK_SCOPE(lock);

	return size->state == KNOWN && !size->openings ? (int64_t)size->bytes : -1;
}

void fsd_size_inherit(struct fsd_inode *inode, int64_t bytes)
{
	LOCK_SCOPE(lock);

	inode->cache.size.state = bytes < 0 ? UNKNOWN : KNOWN;
	inode->cache.size.bytes = bytes < 0 ? 0 : (uint64_t)bytes;
}

void fsd_size_doubt(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	if (inode->cache.size.state != NEW)
		inode->cache.size.state = UNKNOWN;
}

void fsd_size_set_applier_opens(struct fsd_inode *inode, bool opens)
{
	inode->cache.size.applier_opens = opens;
}

void fsd_size_learn(struct fsd_inode *inode, int fd)
{
	struct fsd_size *size = &inode->cache.size;
	struct statx told, kept;

	if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_FORCE_SYNC, STATX_SIZE, &told))
		return;
	LOCK_SCOPE(lock);
	if (size->state != UNKNOWN || size->raising || size->openings || !fsd_is_settled(inode))
		return;
	/* This one sends no request. */
	if (statx(fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE, &kept) ||
	    kept.stx_size != told.stx_size)
		return;
	size->bytes = kept.stx_size;
	size->state = KNOWN;
}

void fsd_size_emptying(struct fsd_handle *handle)
{
	if (!atomic_exchange(&handle->empties, true))
		handle->inode->cache.size.emptyings++;
}

void fsd_size_changed(struct fsd_inode *inode)
{
	if (inode->cache.size.emptyings)
		inode->cache.size.has_raced = true;
}

bool fsd_size_may_have_raced(const struct fsd_inode *inode)
{
	return inode->cache.size.emptyings || inode->cache.size.has_raced;
}

void fsd_size_opened(struct fsd *fs, struct fsd_handle *handle, pid_t tid, uint64_t bytes)
{
	const bool is_alone = !fsd_inode_may_be_open(fs, handle->inode);
	struct fsd_size *size = &handle->inode->cache.size;
	LOCK_SCOPE(lock);

	if (size->state == NEW)
		size->state = KNOWN;
	else if (size->state != KNOWN || size->bytes != bytes)
		size->state = is_alone ? EXPECTED : UNKNOWN;
	/* A request that holds the kernel's lock may outlast this call. */
	note_cut(size, is_alone ? tid : 0, bytes);
	/* A reader may never use the -wal that it has created. The directory's lock keeps any stat(2) behind the creation. */
	if (is_wal_or_journal(handle->inode) && !(handle->wrep.flags & O_TRUNC))
		return;
	handle->sets_size = true;
	size->openings++;
}

bool fsd_size_is_opening(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	return inode->cache.size.openings;
}

void fsd_size_heard_handle(struct fsd_handle *handle)
{
	if (handle->empties && atomic_exchange(&handle->empties, false))
		handle->inode->cache.size.emptyings--;
	if (!handle->sets_size || !atomic_exchange(&handle->sets_size, false))
		return;
	LOCK_SCOPE(lock);
	assert(handle->inode->cache.size.openings > 0);
	handle->inode->cache.size.openings--;
	if (handle->inode->cache.size.state == REFRESHING)
		handle->inode->cache.size.state = UNKNOWN;
}

static void note_release(struct fsd *fs, struct fsd_handle *handle)
{
	fsd_size_heard_handle(handle);
	if (!handle->inode || handle->inode->cache.size.state != EXPECTED)
		return;
	LOCK_SCOPE(lock);
	if (handle->inode->cache.size.state == EXPECTED &&
	    !fsd_inode_may_be_open(fs, handle->inode))
		handle->inode->cache.size.state = KNOWN;
}

void fsd_size_close(struct fsd *fs, struct fsd_handle *handle, fuse_req_t req)
{
	if (handle)
		note_release(fs, handle);
	fsd_handle_close(fs, handle, req);
}

void fsd_size_heard_thread(struct fsd *fs, struct fsd_inode *inode, pid_t tid)
{
	struct fsd_size *size = &inode->cache.size;

	if (!tid || size->mover != tid)
		return;
	LOCK_SCOPE(lock);
	if (size->mover != tid)
		return;
	size->mover = 0;
	if (size->state == EXPECTED)
		size->state = KNOWN;
	fsd_settle_heard(fs, inode);
}

void fsd_size_written(struct fsd_inode *inode, pid_t tid, uint64_t end, bool is_safe)
{
	struct fsd_size *size = &inode->cache.size;

	if (size->padded_from)
		size->padded_from = 0;
	if (size->state == UNKNOWN)
		return;
	LOCK_SCOPE(lock);

	if (end <= size->bytes)
		return;
	size->bytes = end;
	size->mover = tid;
	if (is_tracked(size) && !size->openings)
		size->state = is_safe ? KNOWN : EXPECTED;
	else if (size->openings || !is_safe)
		size->state = UNKNOWN;
}

void fsd_size_read(struct fsd_inode *inode, uint64_t off, size_t len)
{
	uint64_t from = inode->cache.size.padded_from;

	if (off < from && from < off + len)
		atomic_compare_exchange_strong(&inode->cache.size.padded_from, &from, 0);
}

void fsd_size_read_short(struct fsd_inode *inode, uint64_t end)
{
	LOCK_SCOPE(lock);

	if (is_tracked(&inode->cache.size) && end < inode->cache.size.bytes)
		inode->cache.size.state = UNKNOWN;
}

size_t fsd_size_padding(struct fsd_inode *inode, const char *bytes, uint64_t off, size_t len)
{
	const uint64_t page_bytes = (uint64_t)getpagesize(), end = off + len;
	uint64_t from = inode->cache.size.padded_from;
	bool is_padding;

	if (from <= off || from >= end)
		return 0;
	is_padding = (from - 1) / page_bytes == (end - 1) / page_bytes;
	for (uint64_t at = from; is_padding && at < end; at++)
		is_padding = !bytes[at - off];
	if (!is_padding) /* a program uses the new size */
		atomic_compare_exchange_strong(&inode->cache.size.padded_from, &from, 0);
	return is_padding ? end - from : 0;
}

void fsd_size_changing(struct fsd_inode *inode)
{
	struct fsd_size *size = &inode->cache.size;
	LOCK_SCOPE(lock);

	if (size->state == EXPECTED && !size->openings) /* the write has released the lock */
		size->state = KNOWN;
	size->cut_at = ANY_SIZE;
	size->mover = 0;
	fsd_settle_tell(inode);
}

/* May the kernel accept a reply with this size now? */
static bool admit(struct fsd_size *size, enum fsd_size_reply kind, pid_t tid, uint64_t bytes)
{
	LOCK_SCOPE(lock);
	const bool is_same = size->state == NEW || (size->state == KNOWN && size->bytes == bytes);

	if (!is_same && (kind != FSD_SIZE_CUTS || !is_tracked(size)))
		return false;
	size->state = is_same || !size->openings ? KNOWN : UNKNOWN;
	size->bytes = bytes;
	if (kind != FSD_SIZE_REPORTS)
		note_cut(size, tid, bytes);
	return true;
}

/* ---- held replies ------------------------------------------------------------------------------- */

/* Sets the size in a held reply to SETATTR or LINK. False: a raise may yet take effect after this reply. */
static bool prepare_change(struct fsd_size_wait *held)
{
	struct fsd_size *size = &held->inode->cache.size;
	struct stat *st = &held->entry.attr;
	uint64_t raising;
	struct stat now;
	pid_t raiser;
	off_t own;

	fsd_size_changing(held->inode); /* no further raise begins */
	pthread_mutex_lock(&lock);
	raising = size->raising;
	raiser = size->raiser;
	pthread_mutex_unlock(&lock);
	own = fsd_kernel_size(held->fs, held->inode->id);
	if (raising && own < (off_t)raising)
		return false;
	if (held->kind == FSD_SIZE_KEEPS && own >= 0)
		st->st_size = own;
	else if (!fsd_inode_attr(held->inode, &now))
		st->st_size = now.st_size;
	/* A write may have given the kernel that size. A raise that waits for its page has set the size before. */
	if (st->st_size < (off_t)raising && fsd_process_state(raiser) != 'D')
		return false;
	LOCK_SCOPE(lock);
	if (size->state != KNOWN || size->bytes != (uint64_t)st->st_size)
		size->state = UNKNOWN;
	note_cut(size, fuse_req_ctx(held->req)->pid, (uint64_t)st->st_size);
	if (own > 0 && own < st->st_size)
		size->padded_from = (uint64_t)own;
	return true;
}

static bool prepare_report(struct fsd_size_wait *held)
{
	struct fsd_size *size = &held->inode->cache.size;

	if (!fsd_refresh_rights(held->fs, held->inode->id, &held->entry.attr) && !held->is_seek &&
	    fsd_size_is_opening(held->inode))
		fsd_settle_rights(held->fs, held->inode);
	fsd_session_invalidate(held->fs->session, held->inode->id, FSD_ATTRIBUTES_ONLY, 0);
	LOCK_SCOPE(lock);
	/* If the kernel has evicted the inode, even a void lookup gives the new one its size. */
	if (held->entry.ino && size->bytes != (uint64_t)held->entry.attr.st_size)
		size->state = UNKNOWN;
	return true;
}

static bool is_raising(const struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	return inode->cache.size.raising;
}

static bool prepare(struct fsd_size_wait *held)
{
	if (held->kind == FSD_SIZE_OPENS)
		return !is_raising(held->inode);
	return held->kind == FSD_SIZE_REPORTS ? prepare_report(held) : prepare_change(held);
}

/* Sends the held reply. 0 or -errno. */
static int send_reply(const struct fsd_size_wait *held)
{
	const struct fuse_entry_param *entry = &held->entry;

	if (held->kind == FSD_SIZE_OPENS)
		return entry->ino ? fuse_reply_create(held->req, entry, &held->opened)
				  : fuse_reply_open(held->req, &held->opened);
	return entry->ino ? fuse_reply_entry(held->req, entry)
			  : fuse_reply_attr(held->req, &entry->attr, 0);
}

/* Sends `error`, or else the reply if that is safe now. Blocks only without an error. */
static void answer(struct fsd_size_wait *held, int error)
{
	const struct fuse_entry_param *entry = &held->entry;
	struct fsd *fs = held->fs;

	if (!held->req || !fsd_enter_as(fs, NULL, true)) /* the end of the mount ends the request */
		return;
	if (error || prepare(held)) {
		if (error)
			fuse_reply_err(held->req, error);
		else
			error = -send_reply(held);
		if (error && held->kind == FSD_SIZE_OPENS)
			fsd_size_close(fs, fsd_handle_of(fs, &held->opened), NULL);
		if (error && entry->ino)
			fsd_inode_forget(fs, entry->ino, 1);
		held->req = NULL;
	}
	fsd_leave(fs);
}

/* Finds out whether the caller is in lseek(2), which holds the file's lock, and returns the inode's size, not the reply's. */
static void detect_seek(struct fsd_size_wait *held)
{
	if (!fsd_enter_as(held->fs, NULL, true))
		return;
	held->is_seek = fsd_process_seeks_end(fuse_req_ctx(held->req)->pid);
	if (held->is_seek)
		fsd_settle_heard(held->fs, held->inode);
	fsd_leave(held->fs);
}

static bool lacks_size(const struct fsd_size_wait *held)
{
	off_t own;

	if (!fsd_enter_as(held->fs, NULL, true))
		return true;
	own = fsd_kernel_size(held->fs, held->inode->id);
	fsd_leave(held->fs);
	return own < held->entry.attr.st_size;
}

static bool needs_refresh(const struct fsd_size_wait *held)
{
	/* Before Linux 5.16, the refresh may wait for the lock of the lseek to close a file. */
	if (held->is_seek && held->fs->can_omit_flush)
		return true;
	if (held->is_database && held->kind == FSD_SIZE_CUTS) /* only the cache is at stake */
		return held->waited_ms < PATIENCE_MS;
	/* SQLite would take a short read for a page of zeros. */
	if (held->is_database && held->waited_ms >= PATIENCE_MS)
		return lacks_size(held);
	/* A truncation holds back the write-back that the refresh may wait for. */
	return held->kind != FSD_SIZE_CUTS && held->waited_ms < PATIENCE_MS;
}

static int watch(void *arg)
{
	struct fsd_size_wait *held = arg;

	held->waited_ms += LOOK_MS;
	if (held->kind == FSD_SIZE_REPORTS && !held->is_seek)
		detect_seek(held);
	if (held->waited_ms >= GIVE_UP_MS)
		answer(held, EIO);
	else if (!needs_refresh(held))
		answer(held, 0);
	return held->req ? LOOK_MS : FSD_TASK_IDLE;
}

static void hold(struct fsd_size_wait *reply)
{
	struct fsd_size_wait *held = malloc(sizeof(*held));
	struct fsd_size *size = &reply->inode->cache.size;

	if (!held) {
		answer(reply, ENOMEM);
		return;
	}
	*held = *reply;
	/* The refresh must not wait for a reply whose caller has the kernel's lock. */
	if (held->kind == FSD_SIZE_KEEPS || held->kind == FSD_SIZE_CUTS)
		fsd_settle_heard(held->fs, held->inode);
	fsd_task_start(&held->watch, FSD_ON_WORKER, watch, held, LOOK_MS);
	LOCK_SCOPE(lock);
	held->next = size->held;
	size->held = held;
}

bool fsd_size_holds_reply(fuse_req_t req, struct fsd_inode *inode,
			  const struct fuse_entry_param *reply, enum fsd_size_reply kind)
{
	const pid_t tid = fuse_req_ctx(req)->pid;
	struct fsd *fs = fsd_of(req);
	bool is_ordinary;

	if (!S_ISREG(reply->attr.st_mode) || fsd_is_internal_open(fs, req)) /* see ops/attr.c */
		return false;
	fsd_size_heard_thread(fs, inode, tid);
	if (kind == FSD_SIZE_GROWS) {
		hold(&(struct fsd_size_wait){.fs = fs,
					     .req = req,
					     .inode = inode,
					     .kind = FSD_SIZE_CUTS,
					     .is_database = true,
					     .entry = *reply});
		return true;
	}
	if (admit(&inode->cache.size, kind, tid, (uint64_t)reply->attr.st_size))
		return false;
	is_ordinary = wrep_file_is_ordinary(inode->file);
	if (!is_ordinary &&
	    (!has_sqlite_pages(inode) || kind != FSD_SIZE_REPORTS || fsd_is_internal(fs, req))) {
		if (inode->cache.size.state != UNKNOWN)
			fsd_size_doubt(inode);
		if (inode->cache.size.applier_opens)
			fsd_session_invalidate(fs->session, inode->id, FSD_ATTRIBUTES_ONLY, 0);
		return false;
	}
	if (kind == FSD_SIZE_REPORTS && fsd_is_internal(fs, req)) {
		fsd_session_invalidate(fs->session, inode->id, FSD_ATTRIBUTES_ONLY, 0);
		return false;
	}
	hold(&(struct fsd_size_wait){.fs = fs,
				     .req = req,
				     .inode = inode,
				     .kind = kind,
				     .is_database = !is_ordinary,
				     .entry = *reply});
	return true;
}

bool fsd_size_holds_open(fuse_req_t req, const struct fuse_entry_param *created,
			 const struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_inode *inode = fsd_handle_of(fs, fi)->inode;

	if (!is_raising(inode))
		return false;
	hold(&(struct fsd_size_wait){.fs = fs,
				     .req = req,
				     .inode = inode,
				     .kind = FSD_SIZE_OPENS,
				     .entry = created ? *created : (struct fuse_entry_param){0},
				     .opened = *fi});
	return true;
}

static void answer_all(struct fsd_size_wait *replies, int error)
{
	while (replies) {
		struct fsd_size_wait *held = replies;

		replies = held->next;
		fsd_task_stop(&held->watch);
		answer(held, error);
		free(held);
	}
}

/* ---- refreshes ---------------------------------------------------------------------------------- */

bool fsd_size_is_awaited(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	return inode->cache.size.held;
}

struct fsd_size_wait *fsd_size_refresh_begin(struct fsd_inode *inode)
{
	struct fsd_size *size = &inode->cache.size;
	LOCK_SCOPE(lock);
	struct fsd_size_wait *replies = size->held;

	size->held = NULL;
	size->state = REFRESHING;
	size->bytes = 0;
	return replies;
}

unsigned fsd_size_ticket(struct fsd_inode *inode)
{
	LOCK_SCOPE(lock);

	return inode->cache.size.cuts;
}

static bool begin_raise(struct fsd_inode *inode, unsigned ticket, uint64_t bytes)
{
	struct fsd_size *size = &inode->cache.size;
	LOCK_SCOPE(lock);

	if (size->cuts != ticket || may_be_cut(inode, bytes))
		return false;
	assert(!size->raising);
	size->raising = bytes;
	size->raiser = gettid();
	if (is_tracked(size))
		size->state = UNKNOWN;
	return true;
}

int fsd_size_raise(struct fsd_inode *inode, int device_fd, unsigned ticket, uint64_t bytes)
{
	int rv;

	if (!begin_raise(inode, ticket, bytes))
		return -EAGAIN;
	rv = bytes ? fsd_raise_size(device_fd, inode->id, bytes) : 0;
	LOCK_SCOPE(lock);
	inode->cache.size.raising = 0;
	return rv;
}

void fsd_size_refresh_end(struct fsd_inode *inode, off_t bytes, struct fsd_size_wait *replies)
{
	struct fsd_size *size = &inode->cache.size;
	bool stays;

	pthread_mutex_lock(&lock);
	assert(!size->raising); /* so no reply has to wait longer */
	stays = bytes >= 0 && !may_be_cut(inode, (uint64_t)bytes) &&
		(!size->openings || (!bytes && !size->cut_at));
	size->state = size->state == REFRESHING && stays ? KNOWN : UNKNOWN;
	if (bytes > (off_t)size->bytes)
		size->bytes = (uint64_t)bytes;
	pthread_mutex_unlock(&lock);
	answer_all(replies, 0);
}

void fsd_size_refresh_failed(struct fsd_inode *inode)
{
	answer_all(fsd_size_refresh_begin(inode), ENOMEM);
	fsd_size_doubt(inode);
}
