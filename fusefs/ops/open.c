/* Files opened and created.
 *
 * An application's open is in the open queue until it is answered, and counts among the files that applications have
 * open from its beginning on. The applier's own opens, through the clone, do neither. A database that this node
 * may not create gets a stand-in (standin.c).
 */
#include "ops/open.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include "node/log.h"
#include "node/stop.h"
#include "ops/admission.h"
#include "ops/again.h"
#include "ops/attr.h"
#include "ops/cached_shm.h"
#include "ops/handle.h"
#include "ops/inode.h"
#include "ops/lookup.h"
#include "ops/moved.h"
#include "ops/open_queue.h"
#include "ops/passthrough.h"
#include "ops/path.h"
#include "ops/pending.h"
#include "ops/reply.h"
#include "ops/standin.h"
#include "ops/standin_file.h"

/* walrepl has opened the file: choose how the kernel treats it. 0 or -errno. */
static int choose_io(struct fsd_pend *pend, struct fuse_file_info *fi)
{
	struct fsd_handle *handle = pend->handle;
	struct fsd_inode *inode = handle->inode;
	int rv;

	handle->is_open = true;
	if (wrep_file_kind(inode->file) != WREP_SHM) {
		/* SQLite reads what it writes. A program that only writes needs no cache, and without one
		 * nobody sees what is refused (refusals.c). */
		if (handle->opener == FSD_BY_APPLICATION && (handle->flags & O_ACCMODE) == O_WRONLY)
			handle->io = FSD_IO_UNCACHED;
	} else if (pend->fs->cached_shm) {
		rv = fsd_cached_shm_open(pend->fs, inode);
		if (rv)
			return rv;
		handle->io = FSD_IO_CACHED_SHM;
	} else if (fsd_backing_get(pend->req, inode, fi)) {
		handle->io = FSD_IO_PASSTHROUGH;
	} else {
		fsd_log('E',
			"cannot open by passthrough file=%s: its backing file must lie on a tmpfs",
			wrep_file_name(inode->file));
		return -EIO;
	}
	return 0;
}

/* Answer an OPEN, and end its pend. */
static void reply_open(struct fsd_pend *pend, int result, struct fuse_file_info *fi)
{
	if (!result) {
		fsd_handle_describe(pend->handle, fi);
		result = fuse_reply_open(pend->req, fi);
	} else if (!fsd_again_waits(pend->fs, &pend->again, result, FSD_AGAIN_LONG)) {
		fuse_reply_err(pend->req, -result);
	}
	if (result)
		fsd_handle_close(pend->fs, pend->handle, NULL);
	fsd_pend_unref(pend);
}

static void open_done(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);
	struct fuse_file_info fi = {0};

	fsd_opens_remove(pend, result);
	reply_open(pend, result ? result : choose_io(pend, &fi), &fi);
}

/* Give the pend its handle. 0 or -ENOMEM.
 *
 * The kernel names no thread of a pid namespace that the daemon cannot see, so walrepl cannot tell such applications
 * from each other: a line says so, once. */
static int make_handle(struct fsd_pend *pend, int flags)
{
	static atomic_flag warned = ATOMIC_FLAG_INIT;
	const bool internal = fsd_is_internal(pend->fs, pend->req);

	if (!pend->tid && !atomic_flag_test_and_set(&warned))
		fsd_log('W',
			"a program outside the daemon's pid namespace uses the mount, and cannot "
			"be told from others: give the daemon's container the processes of the "
			"host (--pid=host)");
	pend->op.tid = pend->tid;
	pend->handle =
		fsd_handle_new(pend->fs,
			       internal					    ? FSD_BY_APPLIER
			       : fsd_standin_is_locker(pend->fs, pend->tid) ? FSD_BY_STANDIN
									    : FSD_BY_APPLICATION,
			       flags);
	return pend->handle ? 0 : -ENOMEM;
}

/* Returns as walrepl does. */
static int open_file(struct fsd_pend *pend)
{
	const struct fsd_handle *handle = pend->handle;
	const bool internal = handle->opener != FSD_BY_APPLICATION;
	int rv = internal ? 0 : fsd_opens_add(pend);

	if (!rv && !internal && (handle->flags & (O_ACCMODE | O_TRUNC)) != O_RDONLY)
		rv = fsd_moved_admit(handle->inode, pend->tid);
	return rv ? rv : wrep_file_open(handle->inode->file, handle->flags, internal, &pend->op);
}

void fsd_op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_inode *inode = NULL;
	struct fsd_pend *pend;
	int rv;

	if (!(fi->flags & O_TRUNC ? fsd_enter_to_write(fs, req) : fsd_enter(fs, req)))
		return;
	pend = fsd_pend_begin(req, open_done);
	if (!pend)
		return;
	rv = make_handle(pend, fi->flags);
	if (!rv) {
		pend->handle->inode = inode = fsd_inode_find(fs, ino);
		rv = inode ? 0 : -ESTALE;
	}
	if (!rv && !inode->file && !inode->dir) {
		free(pend->again); /* the refusal of a placeholder is final */
		pend->again = NULL;
		reply_open(pend, fsd_standin_open(pend->handle), &(struct fuse_file_info){0});
		fsd_leave(fs);
		return;
	}
	if (!rv)
		rv = open_file(pend);
	if (rv == WREP_PENDING)
		fsd_stop_wake(fs->stop); /* to look after it from now on */
	fsd_pend_end(fs, pend, rv);
}

/* A database's open waits no longer than that for the lead: what it gets then has SQLite's busy timeout wait. */
#define CREATE_WAITS_MS 1000

/* Only the leader makes a database. Takes the pend. */
static void create_elsewhere(struct fsd_pend *pend)
{
	static struct fsd_log_limit limit;
	enum wrep_kind kind = WREP_LOCAL;
	bool stands_in = wrep_name_kind(pend->fs->wrep, pend->name, &kind) && kind == WREP_DB &&
			 fsd_standin_suits(pend->handle->flags);

	if (fsd_again_waits(pend->fs, &pend->again, -EROFS,
			    stands_in ? CREATE_WAITS_MS : FSD_AGAIN_LONG)) {
		fsd_handle_close(pend->fs, pend->handle, NULL);
		fsd_pend_unref(pend);
		return;
	}
	if (stands_in) {
		fsd_standin_create(pend);
		return;
	}
	fsd_log_limited(
		&limit, 'W',
		"refused to create a %s: this node does not lead; do it on the leader name=%s",
		kind == WREP_DB ? "database" : "file", pend->name);
	fuse_reply_err(pend->req, EROFS);
	fsd_handle_close(pend->fs, pend->handle, NULL);
	fsd_pend_unref(pend);
}

static void create_done(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);
	struct fsd *fs = pend->fs;
	struct fsd_handle *handle = pend->handle;
	struct fuse_entry_param entry = {0};
	struct fuse_file_info fi = {0};

	if (result == -EROFS && !wrep_is_ready(fs->wrep))
		result = -ETIMEDOUT; /* a fetch has begun: it may be there */
	fsd_opens_remove(pend, result);
	if (result == -EROFS && handle->opener == FSD_BY_APPLICATION) {
		create_elsewhere(pend);
		return;
	}
	if (!result) {
		handle->inode = fsd_inode_of(fs, pend->op.file);
		result = handle->inode ? choose_io(pend, &fi) : -ENOMEM;
	}
	if (!result)
		result = fsd_inode_attr(handle->inode, &entry.attr);
	if (!result) {
		entry.ino = handle->inode->id;
		entry.entry_timeout = fsd_name_timeout(handle->inode);
		entry.attr_timeout = fsd_attr_timeout(handle->inode, &entry.attr);
		fsd_handle_describe(handle, &fi);
		fsd_inode_looked_up(fs, handle->inode);
		result = fuse_reply_create(pend->req, &entry, &fi);
		if (result)
			fsd_inode_forget(fs, entry.ino, 1);
	} else if (!fsd_again_finds(fs, &pend->again, pend->parent, &result)) {
		fuse_reply_err(pend->req, -result);
	}
	if (result)
		fsd_handle_close(fs, handle, NULL);
	fsd_pend_unref(pend);
}

/* Hand it to walrepl, if the name still means the path that it did. */
static int create(struct fsd_pend *pend, const char *name, const struct wrep_new_file *as)
{
	struct fsd *fs = pend->fs;
	char path[FSD_PATH_SIZE];
	int rv;

	wrep_paths_hold(fs->wrep);
	rv = fsd_path(fs, pend->parent, name, path);
	if (!rv && strcmp(path, pend->name) != 0)
		rv = -ENOENT;
	if (!rv)
		rv = wrep_create(fs->wrep, path, as, pend->handle->opener != FSD_BY_APPLICATION,
				 &pend->op);
	wrep_paths_let_go(fs->wrep);
	return rv;
}

void fsd_op_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
		   struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	const struct fuse_ctx *ctx = fuse_req_ctx(req);
	char path[FSD_PATH_SIZE];
	gid_t gid = ctx->gid;
	struct fsd_pend *pend;
	enum wrep_kind kind;
	int rv;

	if (!fsd_enter_to_write(fs, req))
		return;
	wrep_paths_hold(fs->wrep);
	rv = fsd_path(fs, parent, name, path);
	wrep_paths_let_go(fs->wrep);
	if (rv) {
		fuse_reply_err(req, -rv);
		fsd_leave(fs);
		return;
	}
	if (!wrep_name_kind(fs->wrep, path, &kind)) {
		rv = wrep_name_refusal(path);
		if (rv == -EPERM)
			fsd_refuse(req, "to create", name);
		else
			fuse_reply_err(req, -rv);
		fsd_leave(fs);
		return;
	}
	fsd_inherit(fs, parent, &gid, NULL);
	pend = fsd_pend_begin(req, create_done);
	if (!pend || !fsd_pend_set_name(pend, path))
		return;
	pend->parent = parent;
	pend->attr = (struct wrep_attr){.mode = mode & 07777, .uid = ctx->uid, .gid = gid};
	rv = make_handle(pend, fi->flags);
	if (!rv && pend->handle->opener == FSD_BY_APPLICATION)
		rv = fsd_opens_add(pend); /* it may be there, and its open wait */
	if (!rv)
		rv = create(pend, name,
			    &(struct wrep_new_file){mode & 07777, ctx->uid, gid, fi->flags});
	if (rv == WREP_PENDING)
		fsd_stop_wake(fs->stop);
	fsd_pend_end(fs, pend, rv);
}
