/* See request.h. */
#include "core/request.h"

#include <assert.h>
#include <errno.h>
#include <stddef.h>
#include "base/log.h"
#include "core/admission.h"
#include "core/after_write.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/moved.h"
#include "core/signals.h"
#include "locks.h"
#include "walrepl.h"

#define MODE_LOOK_MS 50

/* ---- common replies ----------------------------------------------------------------------------- */

void fsd_reply_read_err(fuse_req_t req, int rv)
{
	bool means_damage = rv == -EIO || rv == -ENXIO || rv == -ERANGE;

	fuse_reply_err(req, means_damage ? EBADMSG : -rv);
}

void fsd_log_refusal(const char *what, const char *name)
{
	static struct fsd_log_limit limit;

	fsd_log_limited(&limit, 'W', "refused %s name=%s: " WREP_NAME_RULE, what, name);
}

/* ---- attempts ----------------------------------------------------------------------------------- */

static void announce_end(struct fsd_pend *pend)
{
	if (pend->kind->ends)
		pend->kind->ends(pend);
}

/* Answers a request that has entered with `error`, without an attempt. */
static void refuse(struct fsd_pend *pend, int error)
{
	const struct fsd_inode *inode = pend->handle ? pend->handle->inode : NULL;
	const bool aborts =
		inode && inode->file && wrep_file_refuse_request(inode->file, &pend->handle->wrep);

	fsd_signals_end(pend, -error);
	announce_end(pend);
	if (aborts) {
		pend->ino = inode->id;
		fsd_refusals_push(pend, error);
	} else {
		fuse_reply_err(pend->req, error);
	}
	fsd_pend_unref(pend);
}

static void end_attempt(struct fsd_pend *pend)
{
	if (pend->owns_handle) {
		fsd_size_close(pend->fs, pend->handle, NULL);
		pend->handle = NULL;
		pend->owns_handle = false;
	}
	if (pend->inode)
		fsd_inode_unref(pend->fs, pend->inode);
	pend->inode = NULL;
}

void fsd_request_done(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);

	/* A write must not be repeated. */
	if (!result && pend->kind->promises && (!pend->size || (pend->flags & O_DSYNC)))
		result = wrep_flock_confirm(pend->fs->wrep, pend->handle->inode->file, op,
					    !pend->size);
	/* A write's attempt ends so before its handler returns, while libfuse's buffer is still there. */
	if (result == WREP_AGAIN && pend->bytes)
		pend->has_lost_bytes = !fsd_pend_keep_bytes(pend);
	if (pend->bytes && op->forget_file) /* its transaction was rolled back: see after_write.c */
		pend->request.waits_ms = 0;
	if (result == -EROFS)
		fsd_pend_count(pend, false);
	if (wrep_request_waits(pend->fs->wrep, &pend->request, &result))
		return;
	fsd_pend_count(pend, true);
	result = fsd_signals_end(pend, result);
	announce_end(pend);
	if (pend->kind->reply)
		pend->kind->reply(pend, result);
	else
		fuse_reply_err(pend->req, -result);
	end_attempt(pend);
	fsd_pend_unref(pend);
}

static struct fsd_pend *pend_of_request(struct wrep_request *request)
{
	return (struct fsd_pend *)((char *)request - offsetof(struct fsd_pend, request));
}

static void resume(struct wrep_request *request, int result)
{
	struct fsd_pend *pend = pend_of_request(request);

	if (result != WREP_AGAIN) {
		fsd_request_done(&pend->op, result);
		return;
	}
	end_attempt(pend);
	fsd_pend_count(pend, true);
	fsd_request_run(pend, pend->kind);
}

static bool has_signal(struct wrep_request *request)
{
	return fsd_signals_has(pend_of_request(request));
}

static int check_inode(struct fsd_pend *pend, bool waits)
{
	const struct fsd_inode *inode = pend->inode;

	return inode->dir ? wrep_dir_check_name(inode->dir, WREP_SUBJECT_DIR, waits, &pend->op)
			  : wrep_file_check_name(inode->file, waits, &pend->op);
}

int fsd_request_check_name(struct fsd_pend *pend)
{
	int rv;

	if (fsd_is_internal(pend->fs, pend->req))
		return 0;
	/* Notes the path, so that no rename falls between the two checks. */
	check_inode(pend, false);
	rv = fsd_moved_admit_attributes(pend->fs, pend->inode, pend->tid);
	return rv ? rv : check_inode(pend, true);
}

static int check_parent(struct fsd_pend *pend, enum wrep_subject what, bool waits)
{
	const fuse_ino_t id = what == WREP_SUBJECT_DIR ? pend->parent : pend->new_parent;
	struct fsd_inode *inode = id > FUSE_ROOT_ID ? fsd_inode_find(pend->fs, id) : NULL;
	const int rv =
		inode && inode->dir ? wrep_dir_check_name(inode->dir, what, waits, &pend->op) : 0;

	if (inode)
		fsd_inode_unref(pend->fs, inode);
	return rv;
}

/* Checks that the request's directories still have the paths by which it has found them. 0, -ESTALE, or as
 * wrep_file_check_name(). The Raft log checks the whole path of a new name, so only the loss of a replicated name has to
 * wait. */
static int check_parents(struct fsd_pend *pend, const char *path)
{
	struct wrep_pinned_name source = {0};
	uid_t owner;
	int rv;

	if ((pend->parent == FUSE_ROOT_ID && !pend->new_parent) ||
	    wrep_name_is_side_file(pend->fs->wrep, path))
		return 0;
	rv = fsd_moved_admit_thread(pend->tid, 0);
	if (fsd_moved_misleads(pend->fs, pend->parent, pend->tid) ||
	    fsd_moved_misleads(pend->fs, pend->new_parent, pend->tid) || rv)
		return -ESTALE;
	wrep_name_pin(pend->fs->wrep, path, &source, &owner);
	rv = check_parent(pend, WREP_SUBJECT_TARGET_DIR, false);
	return rv ? rv : check_parent(pend, WREP_SUBJECT_DIR, source.id);
}

static int start_at_path(struct fsd_pend *pend)
{
	struct wrep *w = pend->fs->wrep;
	char path[FSD_PATH_SIZE];
	int rv;

	pend->request.waits_ms = WREP_WAITS_LONG;
	wrep_paths_hold(w);
	rv = fsd_path(pend->fs, pend->parent, pend->name, path);
	if (!rv && pend->kind->enters == FSD_ENTERS_TO_WRITE &&
	    wrep_flock_bars_name(w, pend->tid, path))
		rv = -EIO;
	if (!rv)
		rv = check_parents(pend, path);
	if (!rv)
		rv = pend->kind->start_at(pend, path);
	wrep_paths_let_go(w);
	return rv;
}

/* The file that the request names by its inode or handle, or NULL. */
static const struct wrep_file *file_of(const struct fsd_pend *pend)
{
	const struct fsd_inode *inode = pend->handle ? pend->handle->inode : pend->inode;

	return inode ? inode->file : NULL;
}

/* While another mode is in effect, an application opens no file and changes nothing. It fails after the commit timeout. */
static int await_mode(struct fsd_pend *pend)
{
	struct fsd *fs = pend->fs;
	const bool is_about_file = pend->inode && pend->inode->file;

	if (!fs->awaits_mode || (pend->kind->enters != FSD_ENTERS_TO_WRITE && !is_about_file) ||
	    pend->handle || fsd_is_internal(fs, pend->req))
		return 0;
	if (fsd_signals_has(pend))
		return -EINTR;
	if (rlog_clock_ms() - pend->request.arrived_ms >= fs->commit_timeout_ms)
		return -EIO;
	return wrep_wait_change(&pend->op, NULL, 0, MODE_LOOK_MS);
}

static void start(struct fsd_pend *pend)
{
	int rv;

	pend->op = (struct wrep_op){.done = fsd_request_done,
				    .handle = pend->handle ? &pend->handle->wrep : NULL,
				    .tid = pend->tid,
				    .notes = pend->op.notes};
	pend->request.resume = resume;
	pend->request.has_signal = has_signal;
	if (pend->kind->enters != FSD_ENTERS_ITSELF)
		wrep_request_begin(pend->fs->wrep, &pend->request, &pend->op);
	/* walrepl may still read the arguments when another thread has answered. */
	fsd_pend_ref(pend);
	if (pend->kind->begins)
		pend->kind->begins(pend);
	rv = await_mode(pend);
	if (!rv && pend->kind->enters == FSD_ENTERS_TO_WRITE)
		rv = wrep_flock_await(pend->fs->wrep, file_of(pend), &pend->op);
	if (!rv)
		rv = pend->kind->start ? pend->kind->start(pend) : start_at_path(pend);
	if (rv != WREP_PENDING)
		fsd_request_done(&pend->op, rv);
	fsd_pend_unref(pend);
}

void fsd_request_run(struct fsd_pend *pend, const struct fsd_request_kind *kind)
{
	struct fsd *fs = pend->fs;
	bool may_write;

	assert(!kind->start != !kind->start_at);
	assert(!kind->needs_inode || kind->enters != FSD_ENTERS_ITSELF);
	assert(!pend->inode && !pend->owns_handle); /* of an earlier attempt */
	pend->kind = kind;
	if (kind->enters == FSD_ENTERS_ITSELF) {
		start(pend);
		return;
	}
	may_write =
		kind->enters == FSD_ENTERS_TO_WRITE && fsd_enter_to_write_as(fs, pend->req, false);
	if (!may_write && !fsd_enter_as(fs, pend->req, false)) {
		fsd_signals_end(pend, -EIO);
		fuse_reply_err(pend->req, kind->enters == FSD_ENTERS_TO_READ ? ENOTCONN : EIO);
		fsd_pend_unref(pend);
		return;
	}
	if ((kind->enters == FSD_ENTERS_TO_WRITE && !may_write) ||
	    (fs->removed && !fsd_is_internal(fs, pend->req)))
		refuse(pend, EIO);
	else if (fsd_pend_is_too_many(pend))
		refuse(pend, ENOMEM);
	else if (kind->needs_inode && !(pend->inode = fsd_inode_find(fs, pend->ino)))
		refuse(pend, ESTALE);
	else
		start(pend);
	fsd_leave(fs);
}

void fsd_request_begin(fuse_req_t req, const struct fsd_request_kind *kind,
		       const struct fsd_pend *args)
{
	struct fsd_pend *pend = fsd_pend_new(req, args);

	if (pend)
		fsd_request_run(pend, kind);
	else
		fuse_reply_err(req, ENOMEM);
}
