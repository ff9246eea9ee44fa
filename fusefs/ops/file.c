/* Open files: reading, writing, flushing, closing.
 *
 * A write goes to walrepl, which answers it at once or by write_done(). A refused one goes to refusals.c when the
 * kernel has put its bytes into the cache already.
 */
#include "ops/file.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include "node/log.h"
#include "ops/admission.h"
#include "ops/again.h"
#include "ops/ahead.h"
#include "ops/cached_shm.h"
#include "ops/handle.h"
#include "ops/inode.h"
#include "ops/killpriv.h"
#include "ops/pending.h"
#include "ops/refusals.h"
#include "ops/reply.h"
#include "ops/settle.h"
#include "ops/standin_file.h"

static void flush_again(fuse_req_t req, const struct fsd_again *a)
{
	struct fuse_file_info fi = a->fi;

	fsd_op_flush(req, a->parent, &fi);
}

static void fsync_again(fuse_req_t req, const struct fsd_again *a)
{
	struct fuse_file_info fi = a->fi;

	fsd_op_fsync(req, a->parent, 0, &fi);
}

/* A file that was made here may have to be told to the other nodes when it is closed or synced, whoever has got the lead
 * since. */
static struct fsd_again *keep_flush(fuse_req_t req, const struct fuse_file_info *fi, bool syncs)
{
	const struct fsd_again a = {.run = syncs ? fsync_again : flush_again, .fi = *fi};

	return fsd_again_within(req, &a, "");
}

/* Closing a descriptor, and fsync: both may be a commit (walrepl's txn/unjournaled.c). */
static void sync_or_flush(fuse_req_t req, struct fuse_file_info *fi,
			  int (*call)(struct wrep_file *f, struct wrep_op *op))
{
	struct fsd *fs = fsd_of(req);
	const struct fsd_handle *handle = fsd_handle_of(fs, fi);
	const bool internal = handle->opener == FSD_BY_APPLIER;
	struct wrep_file *file = handle->inode->file;
	struct fsd_pend *pend;

	if (!fsd_enter_to_write_as(fs, req, internal)) {
		/* This would have committed what was written. */
		fuse_reply_err(req, internal ? 0 : EIO);
		return;
	}
	if (!file) { /* a stand-in: nothing is in it */
		fuse_reply_err(req, 0);
		fsd_leave(fs);
		return;
	}
	pend = fsd_pend_begin(req, fsd_plain_done);
	if (!pend)
		return;
	pend->op.tid = pend->tid;
	pend->op.reads = (handle->flags & (O_ACCMODE | O_TRUNC | O_CREAT)) == O_RDONLY;
	if (!pend->again &&
	    (call == wrep_file_sync ? wrep_file_kind(file) == WREP_LOCAL
				    : !pend->op.reads && wrep_file_is_ordinary(file)))
		pend->again = keep_flush(req, fi, call == wrep_file_sync);
	fsd_pend_end(fs, pend, call(file, &pend->op));
}

void fsd_op_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	(void)ino;
	/* Before Linux 5.16 the kernel sends it for the daemon's own files, too, although they were opened with `noflush`. */
	if (fsd_handle_of(fsd_of(req), fi)->opener != FSD_BY_APPLICATION)
		fuse_reply_err(req, 0);
	else
		sync_or_flush(req, fi, wrep_file_flush);
}

void fsd_op_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
	struct fsd_inode *inode = fsd_handle_of(fsd_of(req), fi)->inode;
	struct wrep_file *file = inode->file;

	(void)ino;
	(void)datasync;
	fsd_settle_heard(fsd_of(req), inode);
	if (!file || (wrep_file_kind(file) != WREP_DB && wrep_file_kind(file) != WREP_STRAY &&
		      wrep_file_kind(file) != WREP_LOCAL))
		fuse_reply_err(req, 0); /* what counts of it is in the Raft log */
	else
		sync_or_flush(req, fi, wrep_file_sync);
}

void fsd_op_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_handle *handle = fsd_handle_of(fs, fi);

	/* Else this process is soon gone. */
	if (fsd_enter_to_write_as(fs, req, handle->opener != FSD_BY_APPLICATION)) {
		fsd_handle_close(fs, handle, req);
		fsd_leave(fs);
	}
	fuse_reply_err(req, 0);
}

/* ---- data -------------------------------------------------------------------------------------- */

void fsd_op_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi)
{
	static _Thread_local char own_buffer[FSD_MAX_WRITE];
	struct fsd *fs = fsd_of(req);
	const struct fsd_handle *handle = fsd_handle_of(fs, fi);
	struct wrep_file *file = handle->inode->file;
	char *buf = own_buffer, *allocated = NULL;
	size_t room = sizeof(own_buffer);
	ssize_t len;

	if (handle->io == FSD_IO_CACHED_SHM) {
		fsd_cached_shm_read(req, handle->inode, size, off);
		return;
	}
	if (!fsd_enter(fs, req))
		return;
	/* Over io_uring the reply's place in the ring is the buffer: no copy. */
	if (fuse_req_is_uring(req) && fuse_req_get_payload(req, &buf, &room, NULL)) {
		buf = own_buffer;
		room = sizeof(own_buffer);
	}
	if (size > room)
		buf = allocated = malloc(size);
	if (!file)
		len = fsd_standin_read(handle->inode);
	else
		len = buf ? wrep_file_read(file, buf, size, (uint64_t)off) : -ENOMEM;
	if (len < 0)
		fsd_reply_read_err(req, (int)len);
	else
		fuse_reply_buf(req, buf, (size_t)len);
	free(allocated);
	fsd_leave(fs);
}

static void write_done(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);

	if (result && (pend->cached || pend->op.forget_file)) {
		fsd_refusals_push(pend, -result);
		return;
	}
	if (!result)
		fuse_reply_write(pend->req, pend->size);
	else if (!fsd_again_waits(pend->fs, &pend->again, result, FSD_AGAIN_LONG))
		fuse_reply_err(pend->req, -result);
	fsd_pend_unref(pend);
}

static void write_again(fuse_req_t req, const struct fsd_again *a)
{
	struct fuse_file_info fi = a->fi;

	fsd_op_write(req, a->parent, a->name, a->size, (off_t)a->off, &fi);
}

/* An ordinary file that stays open (a log) is written wherever its program runs, whoever has got the lead since. */
static struct fsd_again *keep_write(fuse_req_t req, const struct fsd_pend *pend, const char *buf,
				    const struct fuse_file_info *fi)
{
	struct fsd_again *a = fsd_again_take();
	struct wrep_file *file = fsd_handle_of(pend->fs, fi)->inode->file;

	if (a || pend->cached || !file || !wrep_file_is_ordinary(file))
		return a;
	return fsd_again_within(req,
				&(struct fsd_again){.run = write_again,
						    .parent = pend->ino,
						    .off = pend->off,
						    .size = pend->size,
						    .fi = *fi},
				buf);
}

/* Nobody knows to which transaction a page belongs that a process has changed in a shared mapping, nor who has
 * read it meanwhile. */
static void refuse_mapped(struct fsd_pend *pend, struct wrep_file *file)
{
	static struct fsd_log_limit limit;

	fsd_log_limited(&limit, 'W',
			"write refused: it was made in a shared, writable mapping, which cannot be "
			"replicated; use write(2) file=%s offset=%llu",
			wrep_file_name(file), (unsigned long long)pend->off);
	pend->written_back = true;
	fsd_refusals_push(pend, EIO);
}

void fsd_op_write(fuse_req_t req, fuse_ino_t ino, const char *buf, size_t size, off_t off,
		  struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	const struct fsd_handle *handle = fsd_handle_of(fs, fi);
	struct wrep_file *file = handle->inode->file;
	struct fsd_pend *pend, *spare = NULL;
	int rv;

	if (handle->io == FSD_IO_CACHED_SHM) {
		fsd_cached_shm_write(req, handle->inode, buf, size, off);
		return;
	}
	pend = fsd_pend_new(fs, req);
	if (!fi->writepage) /* what is written back from a mapping comes without the lock */
		fsd_settle_heard(fs, handle->inode);
	if (!pend)
		spare = pend = fsd_refusals_spare(fs, req);
	if (!pend) { /* and another one waits to be refused for that */
		fuse_reply_err(req, ENOMEM);
		return;
	}
	pend->op.done = write_done;
	pend->op.tid = pend->tid;
	pend->ino = ino;
	pend->off = (uint64_t)off;
	pend->size = size;
	pend->cached = handle->io != FSD_IO_UNCACHED;
	/* While it waits, everybody reads it. */
	pend->op.hasty = pend->cached;
	pend->again = keep_write(req, pend, buf, fi);
	if (!fsd_enter_to_write_as(fs, req, false)) {
		if (file && fsd_enter_as(fs, req, false)) /* others go on reading */
			fsd_pend_end(fs, pend, wrep_file_refuse_bytes(file, size, -EIO, &pend->op));
		else
			write_done(&pend->op, -EIO);
		return;
	}
	if (fi->writepage && file && !wrep_file_is_ordinary(file)) {
		refuse_mapped(pend, file);
		fsd_leave(fs);
		return;
	}
	if (fsd_fi_kills_suidgid(fi) && file)
		fsd_killpriv_write(fs, handle->inode, pend->tid);
	/* Writes to a -shm go to its backing file; one that comes here is a mistake. */
	if (!file)
		rv = fsd_standin_change(handle->inode);
	else if (wrep_file_kind(file) == WREP_SHM)
		rv = -EIO;
	else if (spare || fsd_pends_are_too_many(fs, req))
		rv = wrep_file_refuse_bytes(file, size, -ENOMEM, &pend->op);
	else
		rv = wrep_file_write(file, buf, size, (uint64_t)off, &pend->op);
	if (!rv && pend->op.longer && pend->cached)
		rv = fsd_ahead_push(pend);
	fsd_pend_end(fs, pend, rv);
}
