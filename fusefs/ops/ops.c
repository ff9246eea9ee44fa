/* The file system's operations, as libfuse's low-level API calls them.
 *
 * Directories of databases and their side files. A handler enters (admission.c), hands the request to walrepl,
 * and answers it at once. Where walrepl answers WREP_PENDING (a commit, a creation, an open before the node has
 * caught up), the request stays with a `struct fsd_pend` (request.h), and the thread that learns the outcome sends
 * the reply. No handler waits.
 *
 * To add an operation, put its handler into the file of its kind in this folder, its prototype into ops.h, and a line
 * into the table below. core/ has what handlers work with: requests, inodes, handles and the kernel's caches.
 *
 * The kernel does by itself, since nothing here asks for it: POSIX locks, except with --locks=cluster; the page
 * cache of databases and -wal, kept across opens and dropped only by name (EXPLICIT_INVAL_DATA);
 * reads, writes and mappings of -shm, which go straight to the backing file (passthrough) or to its cache. It keeps
 * names and attributes as lookup.c and attr.c say.
 *
 * fsync is a commit for a database that is written without a journal, and nothing otherwise: what was
 * committed is durable in the Raft log before the write returned, what was not need not be durable at
 * all. Where fsyncdir has nothing to do (dir.c) it answers ENOSYS, and the kernel asks no more. The same goes for
 * extended attributes, unless they are wanted (xattr.c).
 *
 * For the missing operations the kernel has a fallback or an error: copy_file_range reads and writes,
 * poll is always ready, ioctl gives ENOTTY and O_TMPFILE gives EOPNOTSUPP. It sends no syncfs.
 */
#include "ops/ops.h"

#include <errno.h>
#include <limits.h>
#include <string.h>
#include <sys/statvfs.h>
#include "core/admission.h"
#include "core/cache.h"
#include "core/killpriv.h"
#include "core/name_cache.h"
#include "core/shm.h"
#include "core/signals.h"
#include "mount/kernel.h"
#include "mount/session.h"
#include "mount/transport.h"
#include "ops/announce.h"
#include "ops/readers.h"
#include "peer_disks.h"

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
	fsd_killpriv_init(conn);
	/* The pieces of a write must come in order, one at a time, and before the FSYNC of O_SYNC. */
	fuse_unset_feature_flag(conn, FUSE_CAP_ASYNC_DIO);
	fuse_unset_feature_flag(conn, FUSE_CAP_AUTO_INVAL_DATA);
	fuse_unset_feature_flag(conn, FUSE_CAP_WRITEBACK_CACHE);
	/* So that walrepl can refuse it before anything is open, and tells it from truncate(2). */
	fuse_set_feature_flag(conn, FUSE_CAP_ATOMIC_O_TRUNC);
	fuse_unset_feature_flag(conn, FUSE_CAP_SPLICE_READ);
	if (!fs->cluster_locks)
		fuse_unset_feature_flag(conn, FUSE_CAP_POSIX_LOCKS);
	if (!fs->uring || !fsd_kernel_gets_all_queues())
		fuse_unset_feature_flag(conn, FUSE_CAP_OVER_IO_URING);
	fsd_cache_init(conn);
	fsd_signals_init(conn);
	fsd_readers_init(fsd_op_locked_read);
	fsd_name_cache_init(fs, conn);
	fs->can_omit_flush = FUSE_VERSION >= 311 && conn->proto_minor >= 35;
	conn->max_write = FSD_MAX_WRITE;
	conn->max_background = 64;
#ifdef FUSE_HAS_INTERRUPT_OP
	/* They go to op_interrupt(). Without that, libfuse would make the kernel stop sending them. */
	conn->no_interrupt = 1;
#endif
	fsd_session_init_done(fs->session, serves_shm);
}

#ifdef FUSE_HAS_INTERRUPT_OP
static void op_interrupt(void *fs, uint64_t unique)
{
	fsd_signals_interrupt(unique);
}
#endif

static void op_statfs(fuse_req_t req, fuse_ino_t ino)
{
	struct statvfs st;

	fsd_transport_note_request();
	if (fstatvfs(fsd_of(req)->data_fd, &st)) {
		fuse_reply_err(req, errno);
		return;
	}
	st.f_namemax = NAME_MAX;
	if (fsd_enter_as(fsd_of(req), req, false)) {
		if (st.f_files)
			st.f_ffree = st.f_favail = wrep_inodes_of(fsd_of(req)->wrep).available;
		fsd_leave(fsd_of(req));
	}
	fuse_reply_statfs(req, &st);
}

const struct fuse_lowlevel_ops fsd_ops = {
	.init = init,
	.lookup = fsd_op_announced_lookup,
	.forget = fsd_op_forget,
	.forget_multi = fsd_op_forget_multi,
	.getattr = fsd_op_getattr,
	.setattr = fsd_op_setattr,
	.getxattr = fsd_op_getxattr,
	.listxattr = fsd_op_listxattr,
	.setxattr = fsd_op_setxattr,
	.removexattr = fsd_op_removexattr,
	.open = fsd_op_announced_open,
	.create = fsd_op_announced_create,
#if FUSE_VERSION >= 317
	.tmpfile = fsd_op_tmpfile,
#endif
	.read = fsd_op_locked_read,
	.write = fsd_op_write,
	.fallocate = fsd_op_announced_fallocate,
	.lseek = fsd_op_lseek,
	.flush = fsd_op_locked_flush,
	.fsync = fsd_op_locked_fsync,
	.release = fsd_op_locked_release,
	.flock = fsd_op_flock,
	.getlk = fsd_op_getlk,
	.setlk = fsd_op_setlk,
	.opendir = fsd_op_opendir,
	.readdir = fsd_op_readdir,
	.fsyncdir = fsd_op_fsyncdir,
	.releasedir = fsd_op_releasedir,
	.unlink = fsd_op_unlink,
	.retrieve_reply = fsd_op_retrieve_reply,
	.statfs = op_statfs,
	.mknod = fsd_op_mknod,
	.mkdir = fsd_op_announced_mkdir,
	.rmdir = fsd_op_rmdir,
	.symlink = fsd_op_symlink,
	.readlink = fsd_op_readlink,
	.link = fsd_op_link,
	.rename = fsd_op_rename,
#ifdef FUSE_HAS_INTERRUPT_OP
	.interrupt = op_interrupt,
#endif
};
