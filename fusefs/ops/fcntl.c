/* fcntl(2) locks, which the kernel forwards with --locks=cluster. walrepl decides each one (locks.h).
 *
 * Every read transaction makes two of these calls or more. The request's own thread answers all that need not wait. They go
 * on while the daemon stops, because the applier takes its locks here, and applications may still read.
 */
#include "ops/ops.h"

#include <errno.h>
#include "base/process.h"
#include "closes.h"
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/mapped.h"
#include "core/request.h"
#include "core/signals.h"
#include "locks.h"

static struct wrep_lock_owner owner_of(const struct fsd_handle *handle, uint64_t id)
{
	return (struct wrep_lock_owner){id, &handle->wrep, handle->opener != FSD_BY_APPLICATION};
}

/* ---- lock calls --------------------------------------------------------------------------------- */

static void reply_test(struct fsd_pend *pend, int result)
{
	const struct wrep_lock *found = &pend->lock.found;
	struct flock lock = {.l_type = F_UNLCK, .l_whence = SEEK_SET};

	if (result) {
		lock.l_type = (short)found->type;
		lock.l_start = (off_t)found->bytes.first;
		if (found->bytes.last < INT64_MAX)
			lock.l_len = (off_t)(found->bytes.last - found->bytes.first + 1);
		lock.l_pid = found->process;
	}
	fuse_reply_lock(pend->req, &lock);
}

static void reply_lock(struct fsd_pend *pend, int result)
{
	if (fsd_enter_as(pend->fs, pend->req, false)) {
		wrep_lease_end(pend->fs->wrep, &pend->lock);
		fsd_leave(pend->fs);
	}
	if (pend->lock.command == WREP_LOCK_TEST && (!result || result == -EAGAIN))
		reply_test(pend, result);
	else
		fsd_signals_reply(pend, result == -EROFS ? -ENOLCK : result);
}

static int start_lock(struct fsd_pend *pend)
{
	struct fsd *fs = pend->fs;
	int rv;

	if (!fsd_enter_as(fs, pend->req, false))
		return -ENOTCONN;
	wrep_request_begin(fs->wrep, &pend->request, &pend->op);
	rv = wrep_lease_lock(fs->wrep, &pend->lock, &pend->op);
	if (rv == WREP_AGAIN) {
		fsd_pend_count(pend, false);
		if (pend->lock.command == WREP_LOCK_WAIT)
			fsd_signals_listen(pend);
	}
	fsd_request_done(&pend->op, rv);
	fsd_leave(fs);
	return WREP_PENDING;
}

static const struct fsd_request_kind calls = {.enters = FSD_ENTERS_ITSELF,
					      .start = start_lock,
					      .reply = reply_lock};

static void reply_uncommitted(struct fsd_pend *pend, int result)
{
	reply_lock(pend, result ? result : -EIO);
}

/* Continues an fcntl lock call after its process's mappings or its transaction were committed with `result`. After an error the call takes
 * effect and fails, as it does for other writes. */
static void resume_lock(struct fsd_pend *pend, int result)
{
	static const struct fsd_request_kind fails = {.enters = FSD_ENTERS_ITSELF,
						      .start = start_lock,
						      .reply = reply_uncommitted};

	fsd_request_run(pend, result ? &fails : &calls);
}

static int start_commit(struct fsd_pend *pend)
{
	struct fsd *fs = pend->fs;
	int rv;

	if (!fsd_enter_to_write_as(fs, pend->req, false))
		return -EIO;
	wrep_request_begin(fs->wrep, &pend->request, &pend->op);
	rv = wrep_unlock_commit(&pend->lock, &pend->op);
	if (rv != WREP_PENDING)
		fsd_request_done(&pend->op, rv);
	fsd_leave(fs);
	return WREP_PENDING;
}

static void end_commit(struct fsd_pend *pend, int result)
{
	fsd_pend_ref(pend); /* the call goes on as another kind of request */
	resume_lock(pend, result);
}

/* Commits first if the call ends a transaction without a journal and without fsync (closes.h). */
static void commit_and_lock(struct fsd_pend *pend, int result)
{
	static const struct fsd_request_kind commits = {.enters = FSD_ENTERS_ITSELF,
							.start = start_commit,
							.reply = end_commit};
	bool ends_transaction = false;

	if (!result && fsd_enter_as(pend->fs, pend->req, false)) {
		ends_transaction = wrep_unlock_commits(&pend->lock);
		fsd_leave(pend->fs);
	}
	if (ends_transaction)
		fsd_request_run(pend, &commits);
	else
		resume_lock(pend, result);
}

static bool guards_mappings(const struct fsd_pend *pend)
{
	bool guards;

	if (wrep_file_kind(pend->lock.file) != WREP_DB || !fsd_enter_as(pend->fs, pend->req, false))
		return false;
	guards = wrep_lease_may_weaken(pend->fs->wrep, &pend->lock);
	fsd_leave(pend->fs);
	return guards;
}

static void serve(fuse_req_t req, const struct fuse_file_info *fi, const struct flock *lock,
		  enum wrep_lock_command command)
{
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);
	const uint64_t first = (uint64_t)lock->l_start;
	const uint64_t last = lock->l_len ? first + (uint64_t)lock->l_len - 1 : INT64_MAX;
	struct fsd_pend *pend =
		fsd_pend_new(req,
			     &(struct fsd_pend){.handle = handle,
						.lock = {.command = command,
							 .number = handle->inode->id,
							 .file = handle->inode->file,
							 .owner = owner_of(handle, fi->lock_owner),
							 .lock = {lock->l_type,
								  {first, last},
								  lock->l_pid}}});

	if (!pend)
		fuse_reply_err(req, ENOLCK);
	else if (guards_mappings(pend))
		fsd_mapped_commit(pend, pend->tid, commit_and_lock);
	else
		commit_and_lock(pend, 0);
}

void fsd_op_getlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *lock)
{
	serve(req, fi, lock, WREP_LOCK_TEST);
}

void fsd_op_setlk(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, struct flock *lock,
		  int sleeps)
{
	serve(req, fi, lock, sleeps ? WREP_LOCK_WAIT : WREP_LOCK_TRY);
}

/* ---- closing ------------------------------------------------------------------------------------ */

/* Must this close commit the mappings first? Not in an exec: it has written them back, and /proc/PID/maps would wait for it. */
bool fsd_fcntl_close_guards_mappings(fuse_req_t req, const struct fsd_handle *handle,
				     uint64_t owner_id)
{
	const struct wrep_lock_owner owner = owner_of(handle, owner_id);
	const pid_t tid = fuse_req_ctx(req)->pid;
	struct fsd *fs = fsd_of(req);
	bool guards;

	if (!fs->cluster_locks || !tid || !fsd_enter_as(fs, req, false))
		return false;
	guards = wrep_lease_may_close(fs->wrep, handle->inode->id, &owner);
	fsd_leave(fs);
	return guards && !fsd_process_execs(tid);
}

void fsd_fcntl_closing(struct fsd_pend *pend)
{
	const struct wrep_lock_owner owner = owner_of(pend->handle, pend->lock.owner.id);

	if (pend->fs->cluster_locks)
		wrep_locks_closing(pend->fs->wrep, pend->handle->inode->id, &owner, pend->tid);
}

void fsd_fcntl_close(struct fsd_pend *pend)
{
	const struct wrep_lock_owner owner = owner_of(pend->handle, pend->lock.owner.id);
	struct fsd *fs = pend->fs;

	if (!fs->cluster_locks || !fsd_enter_as(fs, pend->req, false))
		return;
	wrep_locks_close(fs->wrep, pend->handle->inode->id, &owner);
	wrep_leases_trim(fs->wrep, pend->handle->inode->id);
	fsd_leave(fs);
}

void fsd_fcntl_release(fuse_req_t req, const struct fsd_handle *handle)
{
	struct fsd *fs = fsd_of(req);

	/* A handle of the previous daemon itself has no inode. */
	if (!fs->cluster_locks || !handle->inode || !fsd_enter_as(fs, req, false))
		return;
	wrep_locks_release(fs->wrep, handle->inode->id, &handle->wrep);
	wrep_leases_trim(fs->wrep, handle->inode->id);
	fsd_leave(fs);
}
