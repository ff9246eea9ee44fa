/* flock(2), and the requests that a lock affects. walrepl decides every lock (locks.h); the kernel keeps only those on
 * directories. A signal to the caller ends a request that blocks. What a program has stored into shared mappings is
 * committed before its lock ends.
 */
#include "ops/ops.h"

#include <errno.h>
#include <stdatomic.h>
#include <sys/file.h>
#include "base/log.h"
#include "base/process.h"
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/mapped.h"
#include "core/request.h"
#include "core/signals.h"
#include "locks.h"

/* ---- locking and unlocking ---------------------------------------------------------------------- */

static int start_flock(struct fsd_pend *pend)
{
	const struct fsd_inode *inode = pend->handle->inode;

	pend->request.waits_ms = WREP_WAITS_LONG; /* for the creation of a new file */
	if (!(pend->flags & (LOCK_NB | LOCK_UN)))
		fsd_signals_listen(pend);
	fsd_pend_count(pend, false);
	return wrep_flock(pend->fs->wrep, inode->id, inode->file, pend->flags, &pend->op);
}

static void reply_flock(struct fsd_pend *pend, int result)
{
	static struct fsd_log_limit limit;
	struct fsd_handle *handle = pend->handle;
	struct wrep_file *file = handle->inode->file;

	if (pend->flags & LOCK_UN) {
		handle->has_flock = false;
	} else if (!result && file && wrep_file_is_ordinary(file)) {
		handle->flock_process = pend->tid ? fsd_process_of(pend->tid) : 0;
		handle->has_flock = true;
	}
	if (result == -EROFS)
		fsd_log_limited(
			&limit, 'W',
			"flock refused: the file is new, and this node cannot create it on the "
			"other nodes now; create it on a node that may write name=%s",
			wrep_file_name(file));
	fsd_signals_reply(pend, result == -EROFS ? -ENOLCK : result);
}

static void reply_uncommitted(struct fsd_pend *pend, int result)
{
	reply_flock(pend, -EIO);
}

static const struct fsd_request_kind flocks = {.start = start_flock, .reply = reply_flock};

/* Continues an flock call after its process's mappings were committed with `result`. After an error the lock ends, and the
 * call fails, as it does for other writes. */
static void resume_flock(struct fsd_pend *pend, int result)
{
	static const struct fsd_request_kind fails = {.start = start_flock,
						      .reply = reply_uncommitted};

	if (result)
		pend->flags = LOCK_UN;
	fsd_request_run(pend, result ? &fails : &flocks);
}

/* May the handle have a lock whose end must commit what was stored under it? */
static bool guards_mappings(fuse_req_t req, const struct fsd_handle *handle)
{
	struct fsd *fs = fsd_of(req);
	bool guards;

	if (!handle->has_flock || !fsd_enter_as(fs, req, false))
		return false;
	guards = wrep_file_kind(handle->inode->file) == WREP_DB &&
		 !wrep_flock_forfeit_if_lost(fs->wrep, &handle->wrep);
	fsd_leave(fs);
	return guards;
}

void fsd_op_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int operation)
{
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);
	const struct fsd_pend args = {.handle = handle, .flags = operation};
	struct fsd_pend *pend = fsd_pend_new(req, &args);

	handle->inode->has_had_flock = true;
	if (!pend)
		fuse_reply_err(req, ENOMEM);
	else if (guards_mappings(req, handle))
		fsd_mapped_commit(pend, pend->tid, resume_flock);
	else
		fsd_request_run(pend, &flocks);
}

/* ---- other requests ------------------------------------------------------------------------------ */

/* Has the handle lost its lock? Then reads and fsync wait for it, or fail. walrepl refuses writes by itself. */
static bool has_lost_lock(fuse_req_t req, const struct fsd_handle *handle)
{
	struct fsd *fs = fsd_of(req);
	bool is_lost;

	if (handle->opener != FSD_BY_APPLICATION || !fsd_enter_as(fs, req, false))
		return false;
	is_lost = wrep_flock_is_lost(fs->wrep, &handle->wrep);
	fsd_leave(fs);
	return is_lost;
}

/* Waits for a lost lock. If it stays lost: -EIO, or -EBADMSG for a database, as SQLite would take EIO for damage. */
static int await_lock(struct fsd_pend *pend)
{
	const int rv = wrep_flock_await(pend->fs->wrep, NULL, &pend->op);

	if (rv || !wrep_flock_is_lost(pend->fs->wrep, pend->op.handle))
		return rv;
	return wrep_file_is_database(pend->handle->inode->file) ? -EBADMSG : -EIO;
}

static void resume_read(struct fsd_pend *pend, int result)
{
	if (result)
		fuse_reply_err(pend->req, -result);
	else
		fsd_op_read(pend->req, pend->ino, pend->size, (off_t)pend->off,
			    &(struct fuse_file_info){.fh = pend->handle->number,
						     .lock_owner = pend->lock.owner.id});
}

static void resume_fsync(struct fsd_pend *pend, int result)
{
	if (result)
		fuse_reply_err(pend->req, -result);
	else
		fsd_op_fsync(pend->req, pend->ino, pend->flags,
			     &(struct fuse_file_info){.fh = pend->handle->number});
}

static void tell_walrepl(fuse_req_t req, const struct fuse_file_info *fi,
			 void (*tell)(struct wrep *w, const struct wrep_handle *handle))
{
	struct fsd *fs = fsd_of(req);
	const struct fsd_handle *handle = fsd_handle_of(fs, fi);

	if (handle->opener != FSD_BY_APPLICATION || !fsd_enter_to_write_as(fs, req, false))
		return;
	tell(fs->wrep, &handle->wrep);
	fsd_leave(fs);
}

void fsd_op_locked_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
			struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_TO_READ,
						     .start = await_lock,
						     .reply = resume_read};
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);

	if (has_lost_lock(req, handle))
		fsd_request_begin(req, &kind,
				  &(struct fsd_pend){.ino = ino,
						     .handle = handle,
						     .off = (uint64_t)off,
						     .size = size,
						     .lock.owner.id = fi->lock_owner});
	else
		fsd_op_read(req, ino, size, off, fi);
}

void fsd_op_locked_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.start = await_lock, .reply = resume_fsync};
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);

	if (has_lost_lock(req, handle))
		fsd_request_begin(req, &kind,
				  &(struct fsd_pend){.ino = ino,
						     .handle = handle,
						     .flags = datasync});
	else
		fsd_op_fsync(req, ino, datasync, fi);
}

void fsd_op_locked_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	tell_walrepl(req, fi, wrep_flock_closing);
	fsd_op_flush(req, ino, fi);
}

static void release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	tell_walrepl(req, fi, wrep_flock_release);
	fsd_op_release(req, ino, fi);
}

/* Ends the RELEASE and ignores `result`, for which nobody waits. The next msync, fsync or close of the file reports it. */
static void resume_release(struct fsd_pend *pend, int result)
{
	release(pend->req, pend->ino, &(struct fuse_file_info){.fh = pend->handle->number});
	fsd_pend_unref(pend);
}

void fsd_op_locked_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);
	struct fsd_pend *pend = NULL;

	if (guards_mappings(req, handle))
		pend = fsd_pend_new(req, &(struct fsd_pend){.ino = ino, .handle = handle});
	if (pend)
		fsd_mapped_commit(pend, handle->flock_process, resume_release);
	else
		release(req, ino, fi);
}
