/* The file system's operations, as libfuse's low-level API calls them.
 *
 * Directories of databases and their side files. A handler enters (admission.c), hands the request to walrepl,
 * and answers it at once. Where walrepl answers WREP_PENDING (a commit, a creation, an open before the node has
 * caught up), the request stays with a `struct fsd_pend` (pending.c), and the thread that learns the outcome sends
 * the reply. No handler waits.
 *
 * To add an operation: its handler goes to the file of its kind (file.c, open.c, attr.c, lookup.c, name.c, dir.c),
 * its prototype to that file's header, and a line to the table below.
 *
 * The kernel does by itself, since nothing here asks for it: POSIX and flock locks; the page
 * cache of databases and -wal, kept across opens and dropped only by name (EXPLICIT_INVAL_DATA);
 * reads, writes and mappings of -shm, which go straight to the backing file (passthrough) or to its cache. It keeps
 * names and attributes as lookup.c and attr.c say.
 *
 * fsync is a commit for a database that is written without a journal, and nothing otherwise: what was
 * committed is durable in the Raft log before the write returned, what was not need not be durable at
 * all. fsyncdir is not implemented on purpose: the kernel then answers 0 by itself and asks no more.
 * The same goes for extended attributes, unless they are wanted (xattr.c).
 */
#include "ops/ops.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/statvfs.h>
#include "mount/session.h"
#include "ops/admission.h"
#include "ops/again.h"
#include "ops/attr.h"
#include "ops/cached_shm.h"
#include "ops/dir.h"
#include "ops/file.h"
#include "ops/lookup.h"
#include "ops/name.h"
#include "ops/open.h"
#include "ops/reply.h"
#include "ops/xattr.h"

/* ---- the connection ----------------------------------------------------------------------------- */

static void init(void *userdata, struct fuse_conn_info *conn)
{
	struct fsd *fs = userdata;
	bool serves_shm = fs->cached_shm || fuse_set_feature_flag(conn, FUSE_CAP_PASSTHROUGH);

	fuse_set_feature_flag(conn, FUSE_CAP_EXPLICIT_INVAL_DATA);
	fuse_set_feature_flag(conn, FUSE_CAP_EXPORT_SUPPORT); /* open_by_handle_at(2) */
	fuse_set_feature_flag(conn, FUSE_CAP_PARALLEL_DIROPS);
	/* From then on only requests that make a file tell who asks: name.c and open.c need no more. */
	fuse_set_feature_flag(conn, FSD_CAP_ALLOW_IDMAP);
	if (fs->xattrs)
		fuse_set_feature_flag(conn, FSD_CAP_HANDLE_KILLPRIV); /* killpriv.c */
	fuse_unset_feature_flag(conn, FUSE_CAP_AUTO_INVAL_DATA);
	fuse_unset_feature_flag(conn, FUSE_CAP_WRITEBACK_CACHE);
	/* So that walrepl can refuse it before anything is open, and tells it from truncate(2). */
	fuse_set_feature_flag(conn, FUSE_CAP_ATOMIC_O_TRUNC);
	fuse_unset_feature_flag(conn, FUSE_CAP_SPLICE_READ);
	if (!fs->uring)
		fuse_unset_feature_flag(conn, FUSE_CAP_OVER_IO_URING);
	conn->max_write = FSD_MAX_WRITE;
	conn->max_background = 64;
#if FUSE_VERSION >= 317
	/* Interrupted opens are noticed by open_queue.c; commits are waited for. */
	conn->no_interrupt = 1;
#endif
	fsd_session_init_done(fs->session, serves_shm);
}

static void op_statfs(fuse_req_t req, fuse_ino_t ino)
{
	struct statvfs st;

	if (fstatvfs(fsd_of(req)->data_fd, &st))
		fuse_reply_err(req, errno);
	else
		fuse_reply_statfs(req, &st);
}

/* ---- what only the leader can do ---------------------------------------------------------------- */

static void make_directory(fuse_req_t req, const struct fsd_again *a)
{
	fsd_op_mkdir(req, a->parent, a->name, a->mode);
}

static void op_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
	fsd_again_begin(req,
			&(struct fsd_again){.run = make_directory, .parent = parent, .mode = mode},
			name, NULL);
}

static void remove_directory(fuse_req_t req, const struct fsd_again *a)
{
	fsd_op_rmdir(req, a->parent, a->name);
}

static void op_rmdir(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	fsd_again_begin(req, &(struct fsd_again){.run = remove_directory, .parent = parent}, name,
			NULL);
}

static void remove_file(fuse_req_t req, const struct fsd_again *a)
{
	fsd_op_unlink(req, a->parent, a->name);
}

static void op_unlink(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	fsd_again_begin(req, &(struct fsd_again){.run = remove_file, .parent = parent}, name, NULL);
}

static void rename_it(fuse_req_t req, const struct fsd_again *a)
{
	fsd_op_rename(req, a->parent, a->name, a->new_parent, a->new_name, a->flags);
}

static void op_rename(fuse_req_t req, fuse_ino_t parent, const char *name, fuse_ino_t new_parent,
		      const char *new_name, unsigned int flags)
{
	fsd_again_begin(req,
			&(struct fsd_again){.run = rename_it,
					    .parent = parent,
					    .new_parent = new_parent,
					    .flags = flags},
			name, new_name);
}

static void make_link(fuse_req_t req, const struct fsd_again *a)
{
	fsd_op_symlink(req, a->new_name, a->parent, a->name);
}

static void op_symlink(fuse_req_t req, const char *target, fuse_ino_t parent, const char *name)
{
	fsd_again_begin(req, &(struct fsd_again){.run = make_link, .parent = parent}, name, target);
}

static void change_attributes(fuse_req_t req, const struct fsd_again *a)
{
	struct fuse_file_info fi = a->fi;
	struct stat st = a->st;

	fsd_op_setattr(req, a->parent, &st, a->valid, a->has_fi ? &fi : NULL);
}

static void op_setattr(fuse_req_t req, fuse_ino_t ino, struct stat *st, int valid,
		       struct fuse_file_info *fi)
{
	struct fsd_again a = {.run = change_attributes,
			      .parent = ino,
			      .st = *st,
			      .valid = valid,
			      .has_fi = fi};

	if (fi)
		a.fi = *fi;
	fsd_again_begin(req, &a, "", NULL);
}

/* Its name is `new_name`, and `name` its value. */
static void set_xattr(fuse_req_t req, const struct fsd_again *a)
{
	fsd_op_setxattr(req, a->parent,
			&(struct wrep_xattr_wish){.name = a->new_name,
						  .value = a->name,
						  .size = a->size,
						  .flags = (int)a->flags});
}

static void op_setxattr(fuse_req_t req, fuse_ino_t ino, const char *name, const char *value,
			size_t size, int flags)
{
	fsd_again_begin(req,
			&(struct fsd_again){.run = set_xattr,
					    .parent = ino,
					    .size = size,
					    .flags = (unsigned)flags},
			size ? value : "", name);
}

static void remove_xattr(fuse_req_t req, const struct fsd_again *a)
{
	fsd_op_setxattr(req, a->parent, &(struct wrep_xattr_wish){.name = a->name});
}

static void op_removexattr(fuse_req_t req, fuse_ino_t ino, const char *name)
{
	fsd_again_begin(req, &(struct fsd_again){.run = remove_xattr, .parent = ino}, name, NULL);
}

static void open_file(fuse_req_t req, const struct fsd_again *a)
{
	struct fuse_file_info fi = a->fi;

	fsd_op_open(req, a->parent, &fi);
}

static void op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	if ((fi->flags & (O_ACCMODE | O_TRUNC)) == O_RDONLY)
		fsd_op_open(req, ino, fi);
	else
		fsd_again_begin(req,
				&(struct fsd_again){.run = open_file, .parent = ino, .fi = *fi}, "",
				NULL);
}

static void create_file(fuse_req_t req, const struct fsd_again *a)
{
	struct fuse_file_info fi = a->fi;

	fsd_op_create(req, a->parent, a->name, a->mode, &fi);
}

static void op_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
		      struct fuse_file_info *fi)
{
	fsd_again_begin(req,
			&(struct fsd_again){.run = create_file,
					    .parent = parent,
					    .mode = mode,
					    .fi = *fi},
			name, NULL);
}

/* ---- what does not exist here ------------------------------------------------------------------ */

static void op_link(fuse_req_t req, fuse_ino_t ino, fuse_ino_t newparent, const char *newname)
{
	fsd_refuse(req, "link", newname);
}

const struct fuse_lowlevel_ops fsd_ops = {
	.init = init,
	.lookup = fsd_op_lookup,
	.forget = fsd_op_forget,
	.forget_multi = fsd_op_forget_multi,
	.getattr = fsd_op_getattr,
	.setattr = op_setattr,
	.getxattr = fsd_op_getxattr,
	.listxattr = fsd_op_listxattr,
	.setxattr = op_setxattr,
	.removexattr = op_removexattr,
	.open = op_open,
	.create = op_create,
	.read = fsd_op_read,
	.write = fsd_op_write,
	.flush = fsd_op_flush,
	.fsync = fsd_op_fsync,
	.release = fsd_op_release,
	.opendir = fsd_op_opendir,
	.readdir = fsd_op_readdir,
	.releasedir = fsd_op_releasedir,
	.unlink = op_unlink,
	.retrieve_reply = fsd_op_retrieve_reply,
	.statfs = op_statfs,
	.mknod = fsd_op_mknod,
	.mkdir = op_mkdir,
	.rmdir = op_rmdir,
	.symlink = op_symlink,
	.readlink = fsd_op_readlink,
	.link = op_link,
	.rename = op_rename,
};
