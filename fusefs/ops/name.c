/* Directories made and removed, files removed, both renamed.
 *
 * walrepl knows a thing by its path (inode.c), and answers once the entry is committed.
 */
#include "ops/ops.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/bound_folder.h"
#include "base/owners.h"
#include "core/admission.h"
#include "core/inode.h"
#include "core/mapped.h"
#include "core/own_change.h"
#include "core/recheck.h"
#include "core/request.h"
#include "core/settle.h"
#include "locks.h"
#include "mount/status_socket.h"
#include "ops/lookup.h"
#include "ops/rbu.h"

/* Answer a request that has made a name. */
static void reply_entry(struct fsd_pend *pend, int result)
{
	fsd_name_cache_creation_ends(pend->parent, pend->name, result);
	if (result)
		fuse_reply_err(pend->req, -result);
	else
		fsd_lookup_reply(pend->fs, pend->req, pend->parent, pend->name);
}

static void note_result(struct fsd_pend *pend, int result)
{
	fsd_name_cache_change_ends(pend->parent, pend->name, pend->tid, result);
	if (pend->new_parent)
		fsd_name_cache_change_ends(pend->new_parent, pend->new_name, pend->tid, result);
}

static void reply_removal(struct fsd_pend *pend, int result)
{
	note_result(pend, result);
	fuse_reply_err(pend->req, -result);
}

static void reply_change(struct fsd_pend *pend, int result)
{
	if (!result && pend->new_parent)
		fsd_lookup_renamed(pend->fs, pend->new_parent, pend->new_name);
	if (!result && (pend->flags & RENAME_EXCHANGE))
		fsd_lookup_renamed(pend->fs, pend->parent, pend->name);
	reply_removal(pend, result);
}

/* ---- sticky directories --------------------------------------------------------------------------
 *
 * The kernel allows a removal or a rename there by the owner of the file that it has looked up. The request carries only the
 * name, which another node may have given to another user's file since. Nor does it tell the caller's capabilities. So a
 * request goes on only for the owner that the kernel has seen, and pins the file. Otherwise it ends with ESTALE, on which the
 * kernel looks again. A name that the kernel has kept always takes that second look.
 */

static bool is_sticky(struct fsd *fs, fuse_ino_t directory)
{
	return fsd_directory_mode(fs, directory, NULL) & S_ISVTX;
}

static bool kernel_saw_owner(struct fsd_pend *pend, fuse_ino_t parent, const char *name, uid_t owner)
{
	const uint64_t found = fsd_alias_found(pend->tid, parent, name);
	struct fsd_inode *inode = found ? fsd_inode_find(pend->fs, found) : NULL;
	const bool saw = inode && inode->owner == fsd_id_to_local(&fsd_node_owners.users, owner);

	if (inode)
		fsd_inode_unref(pend->fs, inode);
	return saw;
}

/* 0, WREP_OUTDATED or -errno. */
static int pin_source(struct fsd_pend *pend, const char *path)
{
	uid_t owner;
	int rv;

	if (!is_sticky(pend->fs, pend->parent))
		return 0;
	rv = wrep_name_pin(pend->fs->wrep, path, &pend->op.source, &owner);
	if (rv || !pend->op.source.id)
		return rv;
	return kernel_saw_owner(pend, pend->parent, pend->name, owner) ? 0 : -ESTALE;
}

/* The same for what a rename replaces. Within one directory, the check of the source holds for all files of its owner. */
static int pin_target(struct fsd_pend *pend, const char *path)
{
	uid_t owner;
	int rv;

	if ((pend->flags & RENAME_NOREPLACE) || !is_sticky(pend->fs, pend->new_parent))
		return 0;
	rv = wrep_name_pin(pend->fs->wrep, path, &pend->op.target, &owner);
	if (rv || !pend->op.target.id)
		return rv;
	if (pend->parent == pend->new_parent &&
	    kernel_saw_owner(pend, pend->parent, pend->name, owner))
		return 0;
	return kernel_saw_owner(pend, pend->new_parent, pend->new_name, owner) ? 0 : -ESTALE;
}

/* ---- directories --------------------------------------------------------------------------------- */

static int start_mkdir(struct fsd_pend *pend, const char *path)
{
	const struct wrep_new_file as =
		fsd_new_file(pend->fs, pend->req, pend->parent, S_IFDIR | pend->asked.mode);
	int rv;

	if (fsd_name_cache_hides(pend->parent, pend->name))
		return -ESTALE;
	rv = wrep_mkdir(pend->fs->wrep, path, &as, &pend->op);
	if (rv == -EPERM)
		fsd_log_refusal("to make a directory with the name of a database's side file",
				pend->name);
	return rv;
}

void fsd_op_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
	static const struct fsd_request_kind kind = {.start_at = start_mkdir, .reply = reply_entry};
	const struct fsd_pend args = {.parent = parent, .name = name, .asked.mode = mode & 07777};

	fsd_request_begin(req, &kind, &args);
}

static int start_rmdir(struct fsd_pend *pend, const char *path)
{
	const int rv = pin_source(pend, path);

	return rv ? rv : wrep_rmdir(pend->fs->wrep, path, &pend->op);
}

void fsd_op_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	static const struct fsd_request_kind kind = {.start_at = start_rmdir,
						     .reply = reply_removal};

	fsd_request_begin(req, &kind, &(struct fsd_pend){.parent = parent, .name = name});
}

/* ---- sockets and named pipes ---------------------------------------------------------------------- */

/* The kernel serves them; only their name is ours. */
void fsd_op_mknod(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode, dev_t device)
{
	struct fsd *fs = fsd_of(req);
	char path[FSD_PATH_SIZE];
	struct wrep_new_file as;
	int rv;

	(void)device;
	if (fsd_status_socket_mknod(req, parent, name) || !fsd_enter_to_write(fs, req))
		return;
	as = fsd_new_file(fs, req, parent, mode);
	wrep_paths_hold(fs->wrep);
	rv = fsd_path(fs, parent, name, path);
	if (!rv)
		rv = wrep_mknod(fs->wrep, path, mode & S_IFMT, &as);
	wrep_paths_let_go(fs->wrep);
	if (rv == -EPERM)
		fsd_log_refusal("mknod", name);
	if (rv)
		fuse_reply_err(req, -rv);
	else
		fsd_lookup_reply(fs, req, parent, name);
	fsd_leave(fs);
}

/* ---- symbolic links ------------------------------------------------------------------------------ */

static int start_symlink(struct fsd_pend *pend, const char *path)
{
	const struct wrep_new_file as = fsd_new_file(pend->fs, pend->req, pend->parent, 0777);

	if (fsd_name_cache_hides(pend->parent, pend->name))
		return -ESTALE;
	return wrep_symlink(pend->fs->wrep, pend->new_name, path, &as, &pend->op);
}

static void reply_symlink(struct fsd_pend *pend, int result)
{
	struct wrep_op *op = &pend->op;

	if (!result && op->file) { /* it was made as if it had been opened */
		wrep_file_release(op->file, NULL, false);
		wrep_file_unref(op->file);
	}
	if (result == -EPERM)
		fsd_log_refusal("to make a link", pend->name);
	reply_entry(pend, result);
}

void fsd_op_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
	static const struct fsd_request_kind kind = {.start_at = start_symlink,
						     .reply = reply_symlink};
	const struct fsd_pend args = {.parent = parent, .name = name, .new_name = target};

	fsd_request_begin(req, &kind, &args);
}

void fsd_op_readlink(fuse_req_t req, fuse_ino_t ino)
{
	struct fsd *fs = fsd_of(req);
	char target[WREP_LINK_MAX + 1];
	struct fsd_inode *inode;
	int rv = -ESTALE;

	if (!fsd_enter(fs, req))
		return;
	inode = fsd_inode_find(fs, ino);
	if (inode)
		rv = inode->file ? wrep_file_readlink(inode->file, target) : -EINVAL;
	if (rv)
		fuse_reply_err(req, -rv);
	else
		fuse_reply_readlink(req, target);
	if (inode)
		fsd_inode_unref(fs, inode);
	fsd_leave(fs);
}

/* ---- attempts that take a name from its file (core/own_change.h) ---------------------------------- */

#define WITHDRAWAL_MS 1000
#define FIRST_WITHDRAWAL_MS 50 /* if the kernel's retry can be spent */

static void end_change(struct fsd_pend *pend)
{
	fsd_name_cache_changed(pend->fs, pend->parent);
	if (pend->new_parent)
		fsd_name_cache_changed(pend->fs, pend->new_parent);
	fsd_own_change_end(pend);
}

static void change_done(struct wrep_op *op, int result)
{
	end_change(fsd_pend_of(op));
	fsd_request_done(op, result);
}

/* A node that is cut off makes the request wait. It may then catch up with the work of the next holder of the caller's lock. */
static void note_names(struct fsd_pend *pend)
{
	struct fsd *fs = pend->fs;
	char from[FSD_PATH_SIZE], to[FSD_PATH_SIZE];

	wrep_paths_hold(fs->wrep);
	if (!fsd_path(fs, pend->parent, pend->name, from) &&
	    (!pend->new_parent || !fsd_path(fs, pend->new_parent, pend->new_name, to)))
		wrep_flock_note_names(fs->wrep, from, pend->new_parent ? to : nullptr,
				      (unsigned)pend->flags, &pend->op);
	wrep_paths_let_go(fs->wrep);
}

static int confirm_locks(struct fsd_pend *pend)
{
	return wrep_flock_confirm(pend->fs->wrep, NULL, &pend->op, true);
}

/* As change_done(), but success needs the locks of the process. The change is made, so further attempts only wait for those. */
static void guarded_change_done(struct wrep_op *op, int result)
{
	static const struct fsd_request_kind confirms = {.start = confirm_locks,
							 .reply = reply_change};
	struct fsd_pend *pend = fsd_pend_of(op);

	if (!result) {
		pend->kind = &confirms;
		result = confirm_locks(pend);
	}
	change_done(op, result);
}

/* -EAGAIN, or -ESTALE after `limit_ms`. The pause then lets the expiry take the lock before the retry does. */
static int recheck(struct fsd_pend *pend, fuse_ino_t parent, const char *name, const char *path, unsigned limit_ms)
{
	if (rlog_clock_ms() >= pend->request.arrived_ms + limit_ms) {
		fsd_name_cache_pause(parent, name, rlog_clock_ms() + FIRST_WITHDRAWAL_MS);
		return -ESTALE;
	}
	fsd_recheck_begin(pend, parent, path);
	return -EAGAIN;
}

/* The rename of a directory needs the kernel's retry if another node exchanges its source, or moves its target (state/state.c).
 * It replaces only an empty directory, so paths to the target can stay. */
static int withdraw_directory(struct fsd_pend *pend, const char *path)
{
	const int rv = fsd_name_cache_withdraws(pend->parent, pend->name, pend->tid);

	fsd_name_cache_pause(pend->parent, pend->name,
			     pend->request.arrived_ms + fsd_name_cache_hold_ms(pend->fs));
	return rv ? recheck(pend, pend->parent, pend->name, path, WITHDRAWAL_MS) : 0;
}

static int withdraw_name(struct fsd_pend *pend, fuse_ino_t parent, const char *name, const char *path)
{
	const int rv = fsd_name_cache_withdraws(parent, name, pend->tid);

	if (rv != -EAGAIN)
		return rv;
	return recheck(pend, parent, name, path, fsd_name_cache_awaits_retry(parent, name) ? WITHDRAWAL_MS : FIRST_WITHDRAWAL_MS);
}

static int withdraw_names(struct fsd_pend *pend, const char *from, const char *to)
{
	const int source = withdraw_name(pend, pend->parent, pend->name, from);
	int target;

	if (!to)
		return source;
	target = withdraw_name(pend, pend->new_parent, pend->new_name, to);
	if (source == -EAGAIN || target == -EAGAIN)
		return -EAGAIN;
	return source || target || fsd_name_cache_hides(pend->new_parent, pend->new_name) ? -ESTALE : 0;
}

/* `to`: NULL for a removal. 0, WREP_AGAIN, WREP_OUTDATED or -errno. change_begun() follows in any case. */
static int begin_change(struct fsd_pend *pend, const char *from, const char *to)
{
	const bool moves_directory = to && !(pend->flags & RENAME_EXCHANGE) && fsd_is_directory(pend->fs, from);
	struct wrep *w = pend->fs->wrep;
	const bool is_guarded = !wrep_name_is_side_file(w, from);
	const uint64_t rechecks = fsd_rechecks;
	int rv;

	pend->op.done = is_guarded ? guarded_change_done : change_done;
	fsd_own_change_begin(pend, to && !moves_directory);
	rv = moves_directory ? withdraw_directory(pend, from) : withdraw_names(pend, from, to);
	if (!rv && is_guarded)
		return wrep_flock_guard_names(w, from, to, (unsigned)pend->flags, &pend->op);
	return rv == -EAGAIN ? wrep_wait_change(&pend->op, &fsd_rechecks, rechecks, 1) : rv;
}

/* Returns `rv`, the attempt's result so far. */
static int change_begun(struct fsd_pend *pend, int rv)
{
	if (rv == -ESTALE) /* before the names can be kept again */
		note_result(pend, rv);
	if (rv == WREP_PENDING)
		fsd_own_change_submitted(pend);
	else
		end_change(pend);
	return rv;
}

/* ---- removal ------------------------------------------------------------------------------------ */

static int start_unlink(struct fsd_pend *pend, const char *path)
{
	struct wrep *w = pend->fs->wrep;
	int rv;

	fsd_settle_heard_path(pend->fs, path);
	fsd_name_cache_removes(pend->fs, pend->parent, pend->name);
	rv = pin_source(pend, path);
	if (rv)
		return rv;
	if (wrep_name_is_side_file(w, path)) /* no other node sees it */
		return wrep_unlink(w, path, &pend->op);
	rv = begin_change(pend, path, NULL);
	return change_begun(pend, rv ? rv : wrep_unlink(w, path, &pend->op));
}

void fsd_op_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	static const struct fsd_request_kind kind = {.begins = note_names,
						     .start_at = start_unlink,
						     .reply = reply_removal};

	fsd_request_begin(req, &kind, &(struct fsd_pend){.parent = parent, .name = name});
}

/* ---- renaming ------------------------------------------------------------------------------------ */

static int start_rename(struct fsd_pend *pend, const char *from)
{
	struct fsd *fs = pend->fs;
	char to[FSD_PATH_SIZE];
	int rv = fsd_path(fs, pend->new_parent, pend->new_name, to);

	if (rv)
		return rv;
	if (fsd_is_hidden(pend->parent, pend->name))
		return -ENOENT;
	fsd_settle_heard_path(fs, from);
	fsd_settle_heard_path(fs, to);
	fsd_name_cache_removes(fs, pend->parent, pend->name);
	fsd_name_cache_removes(fs, pend->new_parent, pend->new_name);
	rv = pin_source(pend, from);
	if (!rv)
		rv = pin_target(pend, to);
	if (!rv)
		rv = fsd_rbu_admit_rename(pend, from, to);
	if (rv)
		return rv;
	rv = begin_change(pend, from, to);
	if (rv)
		return change_begun(pend, rv);
	rv = wrep_rename(fs->wrep, from, to, (unsigned)pend->flags, &pend->op);
	if (rv == WREP_AGAIN) /* it may wait for a program that needs a path */
		fsd_name_cache_unpause(pend->parent);
	if (rv == -EPERM)
		fsd_log_refusal("to rename to or from a file that is not a database", pend->new_name);
	return change_begun(pend, rv);
}

static void resume_rename(struct fsd_pend *pend, int result)
{
	static const struct fsd_request_kind kind = {.begins = note_names,
						     .start_at = start_rename,
						     .reply = reply_change};

	if (!result) {
		fsd_request_run(pend, &kind);
		return;
	}
	fuse_reply_err(pend->req, -result);
	fsd_pend_unref(pend);
}

/* Nothing is renamed to or from this name. The owner of the mount point could otherwise choose what root binds elsewhere.
 * Root gets no exception, because the request does not tell its caller. */
static bool is_bound_folder(fuse_ino_t parent, const char *name)
{
	return parent == FUSE_ROOT_ID && !strcmp(name, FSD_LAYOUT_HIDDEN);
}

void fsd_op_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t newparent,
		   const char *newname, unsigned int flags)
{
	struct fsd_pend *pend;

	if (is_bound_folder(parent, name) || is_bound_folder(newparent, newname)) {
		fuse_reply_err(req, EPERM);
		return;
	}
	pend = fsd_pend_new(req, &(struct fsd_pend){.parent = parent,
						    .name = name,
						    .new_parent = newparent,
						    .new_name = newname,
						    .flags = (int)flags});
	if (pend)
		fsd_mapped_write_back(pend, resume_rename);
	else
		fuse_reply_err(req, ENOMEM);
}
