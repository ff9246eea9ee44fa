/* Open files: reading, writing, flushing, closing.
 *
 * A write goes to walrepl, which answers it at once or later. A refused one goes to after_write.c when the
 * kernel has put its bytes into the cache already. So does a successful one that leaves the cache outdated.
 *
 * Two kinds of write are committed before they are answered, because no FSYNC or FLUSH follows them. One is a write with
 * O_SYNC or O_DSYNC that bypasses the cache. The other is the last of a burst that the kernel writes back from a mapping:
 * munmap(2) waits for it, and the descriptor may have been closed long before.
 */
#include "ops/ops.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>
#include "base/log.h"
#include "base/process.h"
#include "closes.h"
#include "core/activity.h"
#include "core/admission.h"
#include "core/after_write.h"
#include "core/cache.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/killpriv.h"
#include "core/mapped.h"
#include "core/pages.h"
#include "core/request.h"
#include "core/settle.h"
#include "core/shm.h"
#include "mount/guard.h"
#include "ops/readers.h"
#include "plug.h"

/* Closing a descriptor, and fsync: both may be a commit (walrepl's txn/unjournaled.c). A file that was made here may have
 * to be told to the other nodes then, whoever has got the lead since. */
static int start_flush(struct fsd_pend *pend)
{
	struct wrep_file *file = pend->handle->inode->file;
	struct rlog *log = wrep_log(pend->fs->wrep);
	int rv;

	if (wrep_handle_may_write(pend->op.handle) && wrep_file_is_ordinary(file))
		pend->request.waits_ms = WREP_WAITS_LONG;
	fsd_fcntl_closing(pend);
	rlog_plug(); /* a new file's attributes and its content are two entries */
	rv = wrep_file_flush(file, &pend->op);
	rlog_unplug(log);
	return rv;
}

static int start_fsync(struct fsd_pend *pend)
{
	struct wrep_file *file = pend->handle->inode->file;

	if (fsd_handle_has_lost_stores(pend->handle))
		return -EIO;
	if (wrep_file_kind(file) == WREP_LOCAL)
		pend->request.waits_ms = WREP_WAITS_LONG;
	return wrep_file_sync(file, &pend->op);
}

static const struct fsd_request_kind flushes = {.promises = true, .start = start_flush, .ends = fsd_fcntl_close};

static void reply_uncommitted(struct fsd_pend *pend, int result)
{
	fuse_reply_err(pend->req, result ? -result : EIO);
}

/* If the mappings could not be committed, the close takes effect and fails. */
static void resume_flush(struct fsd_pend *pend, int result)
{
	static const struct fsd_request_kind fails = {.start = start_flush,
						      .reply = reply_uncommitted,
						      .ends = fsd_fcntl_close};

	fsd_request_run(pend, result ? &fails : &flushes);
}

void fsd_op_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);
	struct fsd_pend *pend;

	(void)ino;
	/* Before Linux 5.16 the kernel sends it for the daemon's own files, too, although they were opened with `noflush`. */
	if (handle->opener != FSD_BY_APPLICATION ||
	    fsd_guard_has_thread(fsd_of(req)->guard, fuse_req_ctx(req)->pid)) {
		fuse_reply_err(req, 0);
		return;
	}
	fsd_size_heard_handle(handle);
	fsd_size_heard_thread(fsd_of(req), handle->inode, fuse_req_ctx(req)->pid);
	pend = fsd_pend_new(req,
			    &(struct fsd_pend){.handle = handle, .lock.owner.id = fi->lock_owner});
	if (!pend)
		fuse_reply_err(req, ENOMEM);
	else if (fsd_fcntl_close_guards_mappings(req, handle, fi->lock_owner))
		fsd_mapped_commit(pend, pend->tid, resume_flush);
	else
		fsd_request_run(pend, &flushes);
}

static void reply_fsync(struct fsd_pend *pend, int result)
{
	fsd_handle_note_loss(pend->handle, pend->tid, result);
	fuse_reply_err(pend->req, -result);
}

void fsd_op_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.promises = true, .start = start_fsync, .reply = reply_fsync};
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);
	struct wrep_file *file = handle->inode->file;

	(void)ino;
	(void)datasync;
	handle->wrep.was_synced = true;
	fsd_settle_heard(fsd_of(req), handle->inode);
	if (wrep_file_kind(file) != WREP_DB && wrep_file_kind(file) != WREP_LOCAL)
		fuse_reply_err(req, 0); /* what counts of it is in the Raft log */
	else
		fsd_request_begin(req, &kind, &(struct fsd_pend){.handle = handle});
}

void fsd_op_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_handle *handle = fsd_handle_of(fs, fi);

	fsd_fcntl_release(req, handle);
	/* Else this process is soon gone. */
	if (fsd_enter_to_write_as(fs, req, handle->opener != FSD_BY_APPLICATION)) {
		fsd_size_close(fs, handle, req);
		fsd_leave(fs);
	}
	fuse_reply_err(req, 0);
}

/* ---- data -------------------------------------------------------------------------------------- */

void fsd_op_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off, struct fuse_file_info *fi)
{
	char own_buffer[FSD_MAX_WRITE]; /* not thread-local: every new thread would have to zero it */
	struct fsd *fs = fsd_of(req);
	struct fsd_handle *handle = fsd_handle_of(fs, fi);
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
	if (fsd_readers_take(req, size, off, fi)) {
		fsd_leave(fs);
		return;
	}
	fsd_handle_note_use(handle);
	if (!fi->lock_owner) { /* only a read that bypasses the cache has one */
		if (handle->io == FSD_IO_UNCACHED) /* it has been mapped */
			fsd_cache_open(handle->inode);
		fsd_size_read(handle->inode, (uint64_t)off, size);
		fsd_pages_read(handle->inode, (uint64_t)off, size, fuse_req_ctx(req)->pid);
	}
	/* Over io_uring the reply's place in the ring is the buffer: no copy. */
	if (fuse_req_is_uring(req) && fuse_req_get_payload(req, &buf, &room, NULL)) {
		buf = own_buffer;
		room = sizeof(own_buffer);
	}
	if (size > room)
		buf = allocated = malloc(size);
	len = buf ? wrep_file_read(file, buf, size, (uint64_t)off) : -ENOMEM;
	if (len == -EBADMSG && handle->opener == FSD_BY_APPLICATION) {
		len = fsd_readers_read_damaged(req, buf, size, off, fi);
		if (len == -EAGAIN) {
			free(allocated);
			fsd_leave(fs);
			return;
		}
	}
	if (len < 0)
		atomic_store(&handle->inode->failed_for, FSD_SOME_HOLDER);
	else if ((size_t)len < size && !fi->lock_owner)
		fsd_size_read_short(handle->inode, (uint64_t)(off + len));
	if (len < 0)
		fsd_reply_read_err(req, (int)len);
	else
		fuse_reply_buf(req, buf, (size_t)len);
	free(allocated);
	fsd_leave(fs);
}

/* Has a successful write left pages in the cache that differ from the file? Then `stale_from` is set. */
static bool leaves_stale_pages(struct fsd_pend *pend, struct fsd_inode *inode)
{
	uint64_t from;

	if (pend->write.is_withdrawn) /* others may have read the previous content meanwhile */
		return true;
	if (pend->op.stored_other_bytes && pend->write.cached) {
		pend->write.stale_from = pend->off;
		return true;
	}
	if (pend->write.cached ? !pend->write.holds_pages || pend->write.from_mapping : !fsd_cache_has_pages(inode))
		return false;
	from = fsd_cache_written(inode, pend->off, pend->off + pend->size);
	pend->write.stale_from = from < pend->op.offset ? from : pend->op.offset;
	return !pend->write.cached || (from < pend->off && wrep_file_is_regular(inode->file));
}

/* Ends the write for pages.h. True: a reader may have brought back the previous content of its pages. */
static bool is_refilled(struct fsd_pend *pend, struct fsd_inode *inode)
{
	if (pend->write.cached && !pend->write.from_mapping)
		pend->write.refilled = fsd_pages_write_end(inode);
	pend->write.is_unlocked |= pend->write.refilled == FSD_REFILLED_UNLOCKED;
	return pend->write.refilled != FSD_REFILLED_NOTHING;
}

/* Has the kernel cut a page of a mapping off at an outdated size? It has then zeroed the rest in its cache. */
static bool has_zeroed_content(const struct fsd_pend *pend, struct fsd_inode *inode)
{
	const uint64_t end = pend->off + pend->size;
	struct stat st;

	return pend->write.from_mapping && end % (uint64_t)getpagesize() &&
	       !fsd_inode_attr(inode, &st) && (uint64_t)st.st_size > end;
}

/* True: it was the last write from a mapping that this file had in the daemon. */
static bool end_write_back(struct fsd_pend *pend)
{
	const bool was_counted = pend->write.is_write_back;

	pend->write.is_write_back = false;
	return was_counted && fsd_cache_write_back_end(pend->handle->inode);
}

/* During a cached write that extends the file, the kernel accepts no attributes. But until the write returns, reads end at the
 * previous size, which only SQLite's locks hide. A -journal that bypasses the cache has no page to cut. */
static bool grows_safely(const struct fsd_pend *pend, struct fsd_inode *inode)
{
	if (pend->write.cached)
		return !wrep_file_is_ordinary(inode->file);
	return wrep_file_kind(inode->file) == WREP_JOURNAL && !fsd_cache_has_pages(inode);
}

static void note_size(const struct fsd_pend *pend, struct fsd_inode *inode, int result)
{
	/* An append to a file that has shrunk leaves the kernel with too large a size. */
	const bool overshoots = !result && pend->op.offset < pend->off;

	if (result || overshoots)
		fsd_size_doubt(inode);
	else
		fsd_size_written(inode, pend->tid, pend->off + pend->size, grows_safely(pend, inode));
	if (overshoots)
		fsd_size_changing(inode);
}

/* A handle that has lost stores already adds no loss: its failures must not end the handles that were opened since. */
static void note_lost_store(struct fsd_pend *pend, struct fsd_inode *inode)
{
	pend->write.written_back = true;
	if (!pend->write.is_regular || fsd_handle_has_lost_stores(pend->handle))
		return;
	inode->store_losses++;
	fsd_log('W',
		"a page of a shared mapping is lost; its writers must reopen the file name=%s",
		wrep_file_name(inode->file));
}

static void reply_write(struct fsd_pend *pend, int result)
{
	struct fsd_inode *inode = pend->handle->inode;
	struct wrep_op *op = &pend->op;
	bool is_stale = result ? pend->write.cached : leaves_stale_pages(pend, inode);

	assert(pend->write.cached || !pend->write.holds_pages);
	if (is_refilled(pend, inode) && !is_stale) {
		pend->write.stale_from = pend->off;
		is_stale = true;
	}
	end_write_back(pend);
	fsd_size_changed(inode);
	if (!pend->write.from_mapping)
		note_size(pend, inode, result);
	if (result)
		atomic_store(&inode->failed_for, FSD_SOME_HOLDER);
	else if (has_zeroed_content(pend, inode))
		fsd_cache_outdate(pend->fs, inode);
	if (pend->write.is_withdrawn || pend->handle->stays_busy)
		pend->handle->stays_busy = result == -EBUSY;
	if (result == -ESTALE)
		pend->handle->stale_for = pend->tid ? fsd_process_of(pend->tid) : FSD_SOME_HOLDER;
	else if (!fsd_handle_note_loss(pend->handle, pend->tid, result) && pend->handle->stale_for)
		pend->handle->stale_for = 0;
	if (result && op->hides_growth) /* its commit has failed */
		wrep_file_show_growth(inode->file);
	op->hides_growth &= !result;
	if (pend->write.holds_pages && fsd_cache_write_end(inode, pend->write.from_mapping))
		op->forget_file = true;
	op->forget_file |= pend->write.cached && op->offset != pend->off;
	op->forget_file |= (result || pend->write.refilled) && op->spoiled.off;
	if (result && pend->write.from_mapping)
		note_lost_store(pend, inode);
	if (is_stale || op->forget_file)
		fsd_refusals_push(pend, -result);
	else if (result)
		fuse_reply_err(pend->req, -result);
	else if (op->spoiled.off && pend->write.cached)
		fsd_spoiled_push(pend);
	else if (!pend->op.longer || !pend->write.cached || !fsd_errands_push(pend->fs->ahead, pend))
		fuse_reply_write(pend->req, pend->size);
}

/* Nobody knows to which transaction a page belongs that a process has changed in a shared mapping, nor who has
 * read it meanwhile. */
static int refuse_mapped(struct fsd_pend *pend, struct wrep_file *file)
{
	static struct fsd_log_limit limit;

	fsd_log_limited(&limit, 'W',
			"write refused: it was made in a shared, writable mapping, which cannot be "
			"replicated; use write(2) file=%s offset=%llu",
			wrep_file_name(file), (unsigned long long)pend->off);
	return -EIO;
}

/* May the request be one of several for the same write(2)? The kernel ends a direct one when it is full, and a cached one
 * also behind a page that was not up to date. */
static bool may_be_piece(const struct fsd_pend *pend)
{
	const uint64_t page_bytes = (uint64_t)getpagesize();

	return pend->size > FSD_MAX_WRITE - page_bytes ||
	       (pend->write.cached && (pend->off + pend->size) % page_bytes == 0);
}

/* The next chunk of an upload may come on another node, and find a database. SQLite's own pages do not pay for the question. */
static bool writes_bytes(const struct fsd_pend *pend, struct wrep_file *file)
{
	return wrep_file_is_ordinary(file) ||
	       (pend->write.cached && pend->handle->opener == FSD_BY_APPLICATION &&
		wrep_handle_may_upload(file, pend->op.handle, pend->size));
}

static int check_append(struct wrep_op *op, bool may_be_outdated)
{
	const struct fsd_pend *pend = fsd_pend_of(op);

	return may_be_outdated || fsd_size_may_have_raced(pend->handle->inode) ? pend->write.appends : 0;
}

/* A write that this node may not make now is repeated when it may. A cached write waits only if the file is a regular
 * one, because the applier then does not wait for its pages (cache.c). */
static void prepare_write(struct fsd_pend *pend, struct fsd_inode *inode)
{
	const bool delegates = wrep_delegating(pend->fs->wrep);
	struct wrep_op *op = &pend->op;
	bool is_ordinary, waits;

	pend->request.waits_ms = 0;
	if (pend->write.cached && wrep_file_kind(inode->file) == WREP_WAL)
		return;
	op->check_append = check_append;
	op->appends = (delegates || !pend->write.cached) && !pend->write.from_mapping && (pend->flags & O_APPEND);
	if (pend->write.cached && !delegates)
		return;
	is_ordinary = writes_bytes(pend, inode->file);
	if (pend->write.cached && is_ordinary && !pend->write.holds_pages) {
		fsd_pend_hold_pages(pend, inode);
		pend->write.is_write_back = pend->write.from_mapping;
		if (pend->write.is_write_back)
			fsd_cache_write_back_begin(inode);
		is_ordinary = writes_bytes(pend, inode->file); /* the applier did not know yet */
	}
	waits = is_ordinary || (delegates && !pend->write.cached);
	if (waits && fsd_pend_keep_bytes(pend))
		pend->request.waits_ms = WREP_WAITS_LONG;
	op->is_piece = (op->appends || (pend->handle->has_appended && !pend->write.from_mapping)) && may_be_piece(pend);
	op->bypasses_cache = is_ordinary && !pend->write.cached && fsd_cache_has_pages(inode);
}

/* The write has ended with `result`. Commits it if that is due. Returns as walrepl does. */
static int commit_write(struct fsd_pend *pend, int result)
{
	struct wrep_file *file = pend->handle->inode->file;
	const bool is_due = pend->write.cached ? !result && end_write_back(pend) && wrep_file_is_regular(file)
					 : !result && (pend->flags & O_DSYNC);

	pend->op.done = fsd_request_done;
	if (!is_due)
		return result;
	pend->request.waits_ms = 0; /* an append must not be repeated */
	return wrep_file_sync_write(file, pend->op.offset + pend->size, &pend->op);
}

static void write_done(struct wrep_op *op, int result)
{
	result = commit_write(fsd_pend_of(op), result);
	if (result != WREP_PENDING)
		fsd_request_done(op, result);
}

/* Was the write refused because it could not wait? The others may have closed the database already: the kernel sends RELEASE
 * after close(2) has returned. A program that retries does not wait again, because the wait blocks all writers of the file. */
static bool would_wait(const struct fsd_pend *pend, int result)
{
	return result == -EBUSY && pend->op.never_waits && pend->op.notes.late_ms &&
	       !pend->op.forget_file && !pend->write.from_mapping && !pend->handle->stays_busy;
}

/* The write may end without reply_write(). Returns WREP_PENDING. */
static int withdraw(struct fsd_pend *pend, struct fsd_inode *inode)
{
	fsd_size_doubt(inode);
	pend->op.forget_file = pend->write.holds_pages && fsd_cache_write_end(inode, false);
	pend->write.holds_pages = false;
	fsd_refusals_withdraw(pend);
	return WREP_PENDING;
}

/* Only /proc can place a write if the kernel's size may be outdated. That includes the time after O_TRUNC has met a write:
 *  - After the reply to OPEN, the kernel takes its lock of the file and sets the size to 0, without a request.
 *  - A WRITE holds that lock, so it cannot wait for this. It may also have come after the open, so it cannot be discarded.
 *  - The next call takes its offset from that size before it sends any request, so a correction comes too late.
 *  - Its WRITE has only the descriptor's flags. RWF_APPEND then looks like the first write of `echo >file`, which must succeed.
 * Returns as walrepl does. */
static int write_with_call_flags(struct fsd_pend *pend, struct wrep_file *file, size_t len)
{
	static struct fsd_log_limit limit;
	const int appends = fsd_process_appends(pend->tid, pend->handle->inode->id, pend->flags);

	if (appends < 0) {
		fsd_log_limited(&limit, 'W',
				"write refused: its thread has not gone to sleep, so its flags are "
				"unknown; give the program more CPU time file=%s tid=%d",
				wrep_file_name(file), pend->tid);
		return wrep_file_refuse_bytes(file, len, -EIO, &pend->op);
	}
	pend->write.appends = appends;
	pend->handle->has_appended = appends;
	pend->op.is_piece = appends && may_be_piece(pend);
	return wrep_file_write(file, pend->bytes, len, pend->off, &pend->op);
}

static int write_bytes(struct fsd_pend *pend)
{
	struct fsd_inode *inode = pend->handle->inode;
	const size_t len = pend->size - pend->write.padding;
	int rv;

	pend->op.done = write_done;
	if (pend->write.is_withdrawn)
		fsd_cache_set_lacks_write(inode, true);
	rv = wrep_file_write(inode->file, pend->bytes, len, pend->off, &pend->op);
	if (rv == WREP_APPEND_UNKNOWN)
		rv = write_with_call_flags(pend, inode->file, len);
	if (rv == WREP_PENDING)
		return rv;
	/* It may wait for a commit, which the applier installs. A withdrawn write first waits for readers, and for a limited time:
	 * they rely on the applier's drops. */
	if (rv == WREP_AGAIN && (!pend->write.is_withdrawn || pend->op.notes.has_written))
		fsd_pend_hold_pages(pend, inode);
	if (pend->write.is_withdrawn && rv && !pend->op.notes.has_written)
		fsd_cache_set_lacks_write(inode, false);
	/* Without delegations a cached write rarely waits, so it pays for that only after a refusal. */
	if (rv == -EROFS && pend->write.cached && !wrep_delegating(pend->fs->wrep) &&
	    fsd_pend_prepare_wait(pend, inode) && wrep_file_is_ordinary(inode->file) &&
	    fsd_pend_keep_bytes(pend))
		pend->request.waits_ms = WREP_WAITS_LONG;
	if (would_wait(pend, rv) && fsd_pend_keep_bytes(pend))
		return withdraw(pend, inode);
	return commit_write(pend, rv);
}

/* Returns as walrepl does. */
static int write_file(struct fsd_pend *pend)
{
	struct fsd_inode *inode = pend->handle->inode;
	struct wrep_file *file = inode->file;

	pend->write.is_regular = pend->write.from_mapping && wrep_file_is_regular(file);
	pend->op.is_write_back = pend->write.from_mapping;
	if (fsd_handle_has_lost_stores(pend->handle))
		return -EIO;
	if (pend->write.from_mapping && !wrep_file_is_ordinary(file) &&
	    !wrep_handle_still_uploads(file, pend->op.handle))
		return refuse_mapped(pend, file);
	/* Writes to a -shm go to its backing file; one that comes here is a mistake. */
	if (wrep_file_kind(file) == WREP_SHM)
		return -EIO;
	if (fsd_pend_is_too_many(pend))
		return wrep_file_refuse_bytes(file, pend->size, -ENOMEM, &pend->op);
	if (fsd_refusals_must_probe(pend) && !writes_bytes(pend, file))
		return fsd_pend_keep_bytes(pend) ? fsd_refusals_probe(pend)
						 : wrep_file_refuse_bytes(file, pend->size, -ENOMEM, &pend->op);
	prepare_write(pend, inode);
	if (pend->request.waits_ms && wrep_flock_await(pend->fs->wrep, file, &pend->op))
		return WREP_AGAIN;
	return fsd_killpriv_then(pend, inode, write_bytes);
}

/* A write that is not admitted cannot simply be answered: its bytes may be in the page cache. */
static int start_write(struct fsd_pend *pend)
{
	struct fsd *fs = pend->fs;
	struct wrep_file *file = pend->handle->inode->file;
	bool is_admitted;
	int rv;

	pend->op.offset = pend->off;
	/* Everybody reads a write that waits in the cache. */
	pend->op.never_waits = pend->write.cached && !pend->write.is_withdrawn;
	is_admitted = fsd_enter_to_write_as(fs, pend->req, false);
	if (!is_admitted && !(file && fsd_enter_as(fs, pend->req, false))) /* others go on reading */
		return -EIO;
	wrep_request_begin(fs->wrep, &pend->request, &pend->op);
	rv = is_admitted ? write_file(pend)
			 : wrep_file_refuse_bytes(file, pend->size, -EIO, &pend->op);
	if (rv != WREP_PENDING)
		fsd_request_done(&pend->op, rv);
	fsd_leave(fs);
	return WREP_PENDING;
}

void fsd_op_write(fuse_req_t req, fuse_ino_t ino, const char *buf, size_t size, off_t off,
		  struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.enters = FSD_ENTERS_ITSELF,
						     .promises = true,
						     .start = start_write,
						     .reply = reply_write};
	struct fsd_handle *handle = fsd_handle_of(fsd_of(req), fi);
	const size_t padding = fi->writepage ? fsd_size_padding(handle->inode, buf, (uint64_t)off, size) : 0;
	const struct fsd_pend args = {.ino = ino,
				      .handle = handle,
				      .bytes = buf,
				      .off = (uint64_t)off,
				      .size = size,
				      .flags = fi->flags,
				      .write.cached = handle->io != FSD_IO_UNCACHED || fi->writepage,
				      .write.from_mapping = fi->writepage,
				      .write.appends = fi->writepage ? 0 : WREP_APPEND_UNKNOWN,
				      .write.padding = (unsigned)padding,
				      .killpriv = fsd_killpriv_of_file(fi)};
	struct fsd_pend *pend;

	if (handle->io == FSD_IO_CACHED_SHM) {
		fsd_cached_shm_write(req, handle->inode, buf, size, off);
		return;
	}
	if (!(fi->flags & O_APPEND))
		fsd_activity_note();
	fsd_size_heard_handle(handle);
	if (!fi->writepage) { /* what is written back from a mapping comes without the lock */
		fsd_settle_heard(fsd_of(req), handle->inode);
		fsd_handle_note_use(handle);
	}
	pend = fsd_pend_new(req, &args);
	if (!pend)
		pend = fsd_pend_spare(req, &args);
	if (pend && args.write.cached && !fi->writepage)
		pend->write.refilled = fsd_pages_write_begin(handle->inode, args.off, size, pend->tid);
	if (pend)
		fsd_request_run(pend, &kind);
	else /* and another one waits to be refused for that */
		fuse_reply_err(req, ENOMEM);
}

/* ---- fallocate --------------------------------------------------------------------------------- */

/* As on a local disk, O_SYNC covers the new size. Returns as walrepl does. */
static int commit_allocation(struct fsd_pend *pend, int result)
{
	pend->op.done = fsd_request_done;
	if (result || !(pend->op.handle->flags & O_DSYNC))
		return result;
	return wrep_file_sync(pend->handle->inode->file, &pend->op);
}

static void allocation_done(struct wrep_op *op, int result)
{
	result = commit_allocation(fsd_pend_of(op), result);
	if (result != WREP_PENDING)
		fsd_request_done(op, result);
}

static int allocate(struct fsd_pend *pend)
{
	int rv;

	pend->op.done = allocation_done;
	rv = wrep_file_allocate(pend->handle->inode->file, pend->cut_to,
				pend->flags & FALLOC_FL_KEEP_SIZE, &pend->op);
	return rv == WREP_PENDING ? rv : commit_allocation(pend, rv);
}

static int start_fallocate(struct fsd_pend *pend)
{
	struct fsd_inode *inode = pend->handle->inode;

	fsd_settle_heard(pend->fs, inode);
	fsd_size_heard_handle(pend->handle);
	if ((pend->flags & ~FALLOC_FL_KEEP_SIZE) || !wrep_file_is_ordinary(inode->file))
		return -EOPNOTSUPP; /* after ENOSYS the kernel would ask for no file any more */
	if (fsd_handle_has_lost_stores(pend->handle))
		return -EIO;
	return fsd_killpriv_then(pend, inode, allocate);
}

/* After the answer, a recent kernel zeroes the cached bytes behind the size that it knows. Another node may have written
 * them, so those pages are dropped first. */
static void reply_fallocate(struct fsd_pend *pend, int result)
{
	struct fsd_inode *inode = pend->handle->inode;

	fsd_size_changed(inode);
	pend->off = pend->cut_to;
	if (!result && !(pend->flags & FALLOC_FL_KEEP_SIZE) && fsd_cache_has_pages(inode))
		pend->off = fsd_cache_written(inode, pend->cut_to, pend->cut_to);
	if (pend->off < pend->cut_to)
		fsd_refusals_push(pend, 0);
	else
		fuse_reply_err(pend->req, -result);
}

void fsd_op_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
		      struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.start = start_fallocate,
						     .reply = reply_fallocate};

	fsd_request_begin(req, &kind,
			  &(struct fsd_pend){.ino = ino,
					     .handle = fsd_handle_of(fsd_of(req), fi),
					     .flags = mode,
					     .cut_to = (uint64_t)off + (uint64_t)len,
					     .killpriv = FSD_KILLPRIV_UNLESS_CAPABLE,
					     .request.waits_ms = WREP_WAITS_LONG});
}
