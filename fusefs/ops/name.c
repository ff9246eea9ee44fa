/* Directories made and removed, files removed, both renamed.
 *
 * walrepl knows a thing by its path (path.c), and answers once the entry is committed.
 */
#include "ops/name.h"

#include <errno.h>
#include <sys/stat.h>
#include "mount/status_socket.h"
#include "ops/admission.h"
#include "ops/lookup.h"
#include "ops/path.h"
#include "ops/reply.h"
#include "ops/request.h"
#include "ops/settle.h"

/* Answer a request that has made a name. */
static void reply_entry(struct fsd_pend *pend, int result)
{
	if (result)
		fuse_reply_err(pend->req, -result);
	else
		fsd_lookup_reply(pend->fs, pend->req, pend->parent, pend->name);
}

/* ---- directories --------------------------------------------------------------------------------- */

static int start_mkdir(struct fsd_pend *pend, const char *path)
{
	const struct wrep_new_file as =
		fsd_new_file(pend->fs, pend->req, pend->parent, S_IFDIR | pend->asked.mode);
	const int rv = wrep_mkdir(pend->fs->wrep, path, &as, &pend->op);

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
	return wrep_rmdir(pend->fs->wrep, path, &pend->op);
}

void fsd_op_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	static const struct fsd_request_kind kind = {.start_at = start_rmdir};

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

/* ---- removal ------------------------------------------------------------------------------------ */

static int start_unlink(struct fsd_pend *pend, const char *path)
{
	fsd_settle_heard_path(pend->fs, path);
	return wrep_unlink(pend->fs->wrep, path, &pend->op);
}

void fsd_op_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	static const struct fsd_request_kind kind = {.start_at = start_unlink};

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
	rv = wrep_rename(fs->wrep, from, to, (unsigned)pend->flags, &pend->op);
	if (rv == -EPERM)
		fsd_log_refusal("to rename to or from a file that is not a database", pend->new_name);
	return rv;
}

static void reply_rename(struct fsd_pend *pend, int result)
{
	if (!result)
		fsd_lookup_renamed(pend->fs, pend->new_parent, pend->new_name);
	fuse_reply_err(pend->req, -result);
}

void fsd_op_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t newparent,
		   const char *newname, unsigned int flags)
{
	static const struct fsd_request_kind kind = {.start_at = start_rename,
						     .reply = reply_rename};

	fsd_request_begin(req, &kind,
			  &(struct fsd_pend){.parent = parent,
					     .name = name,
					     .new_parent = newparent,
					     .new_name = newname,
					     .flags = (int)flags});
}
