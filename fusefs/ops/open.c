/* Files opened and created.
 *
 * An application's open counts among the files that applications have open from its beginning on. The applier's own
 * opens, through the clone, do not. A database that this node may not create gets a placeholder.
 */
#include "ops/ops.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include "advice.h"
#include "base/log.h"
#include "closes.h"
#include "core/admission.h"
#include "core/cache.h"
#include "core/catch_up.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/moved.h"
#include "core/request.h"
#include "core/shm.h"
#include "ops/lookup.h"
#include "strict_reads.h"
#include "unnamed.h"

/* SQLite reads what it writes. A program that only writes needs no cache, and without one nobody sees what is refused
 * (after_write.c). A program that appends should have none either: the kernel would put the bytes at an outdated offset.
 * With O_DIRECT on a cached handle, the kernel would truncate the file to an outdated size after a failed write.
 * With strict reads, every read of a regular file has to reach the daemon (strict.c).
 * A -journal is rarely read, and the cache would split the write of each page in two. */
static bool bypasses_cache(struct fsd *fs, const struct fsd_handle *handle)
{
	struct wrep_file *file = handle->inode->file;
	const int flags = handle->wrep.flags;

	if (handle->opener != FSD_BY_APPLICATION)
		return false;
	if (fsd_cache_maps_direct() &&
	    (wrep_file_kind(file) == WREP_JOURNAL ||
	     (fs->strict_reads && wrep_file_may_be_regular(file, flags)) ||
	     (fsd_cache_size_is_frozen(handle->inode) && wrep_file_is_regular(file))))
		return true;
	if ((flags & O_ACCMODE) == O_RDONLY)
		return false;
	return (flags & O_ACCMODE) == O_WRONLY ||
	       ((flags & (O_APPEND | O_DIRECT)) && fsd_cache_maps_direct() &&
		wrep_delegating(fs->wrep));
}

/* walrepl has opened the file: choose how the kernel treats it. 0 or -errno. */
static int choose_io(struct fsd_pend *pend, struct fuse_file_info *fi)
{
	struct fsd_handle *handle = pend->handle;
	struct fsd_inode *inode = handle->inode;
	int rv;

	assert(pend->owns_handle && !handle->is_open); /* the kernel does not have it yet */
	handle->is_open = true;
	if (wrep_file_kind(inode->file) != WREP_SHM) {
		if (bypasses_cache(pend->fs, handle))
			handle->io = FSD_IO_UNCACHED;
		if ((handle->wrep.flags & O_ACCMODE) != O_WRONLY &&
		    (handle->io == FSD_IO_CACHED || wrep_file_kind(inode->file) != WREP_JOURNAL) &&
		    !fsd_cache_open(inode)) /* the applier must not wait for a locked page */
			handle->drops_cache = handle->opener == FSD_BY_APPLICATION;
		return 0;
	}
	rv = fsd_shm_open(pend->fs, pend->req, inode, fi);
	if (!rv)
		handle->io = pend->fs->cached_shm ? FSD_IO_CACHED_SHM : FSD_IO_PASSTHROUGH;
	return rv;
}

/* The close of a handle that only reads commits nothing. But FLUSH also announces the end of an flock, and with --locks=cluster it
 * ends a process's locks. */
static bool needs_no_flush(const struct fsd *fs, const struct fsd_handle *handle)
{
	const struct fsd_inode *inode = handle->inode;

	return !fs->cluster_locks && !wrep_handle_may_write(&handle->wrep) &&
	       !inode->has_had_flock && fsd_name_cache_cover(inode) == FSD_COVERED &&
	       wrep_file_is_regular(inode->file);
}

static bool closes_as_sqlite(const struct fsd *fs, const struct fsd_handle *handle)
{
	return fs->can_omit_flush && handle->opener == FSD_BY_APPLICATION &&
	       wrep_close_must_be_unseen(handle->inode->file, handle->wrep.flags);
}

static void reply_open(struct fsd_pend *pend, int result)
{
	struct fsd_handle *handle = pend->handle;
	struct wrep_file *file = handle ? handle->inode->file : NULL;
	struct fuse_file_info fi = {0};

	if (result)
		fsd_catch_up_report(pend, file ? wrep_file_name(file) : NULL, result);
	else
		result = choose_io(pend, &fi);
	if (result) {
		fuse_reply_err(pend->req, -result);
		return;
	}
	if (pend->flags & O_TRUNC)
		fsd_size_opened(pend->fs, handle, pend->tid, 0);
	handle->wrep.closes_unseen =
		needs_no_flush(pend->fs, handle) || closes_as_sqlite(pend->fs, handle);
	fsd_handle_describe(handle, &fi);
	if ((pend->flags & O_TRUNC) && fsd_cache_holds_open(pend->req, handle->inode, NULL, &fi))
		pend->owns_handle = false;
	else
		pend->owns_handle = fuse_reply_open(pend->req, &fi) != 0;
}

/* Give the pend its handle. 0 or -ENOMEM.
 *
 * The kernel names no thread of a pid namespace that the daemon cannot see, so walrepl cannot tell such applications
 * from each other: a line says so, once. */
static int make_handle(struct fsd_pend *pend)
{
	static atomic_flag warned = ATOMIC_FLAG_INIT;
	enum fsd_opener opener = FSD_BY_APPLICATION;

	assert(!pend->handle); /* that of an earlier attempt is closed */
	if (!pend->tid && !atomic_flag_test_and_set(&warned))
		fsd_log('W',
			"a program outside the daemon's pid namespace uses the mount, and cannot "
			"be told from others: give the daemon's container the processes of the "
			"host (--pid=host)");
	if (fsd_is_internal(pend->fs, pend->req))
		opener = FSD_BY_APPLIER;
	pend->handle = fsd_handle_new(pend->fs, opener, pend->flags);
	pend->owns_handle = true;
	if (!pend->handle)
		return -ENOMEM;
	pend->op.handle = &pend->handle->wrep;
	return 0;
}

static int open_file(struct fsd_pend *pend)
{
	if (pend->flags & O_TRUNC)
		fsd_size_emptying(pend->handle);
	if (pend->op.notes.has_written) /* an earlier attempt has emptied it, with another handle */
		fsd_size_changed(pend->handle->inode);
	return wrep_file_open(pend->handle->inode->file, pend->flags,
			      pend->handle->opener != FSD_BY_APPLICATION, &pend->op);
}

static int start_open(struct fsd_pend *pend)
{
	const bool writes = (pend->flags & (O_ACCMODE | O_TRUNC)) != O_RDONLY;
	struct fsd_inode *inode = pend->inode;
	int rv = make_handle(pend);
	bool internal;

	if (rv)
		return rv;
	pend->handle->inode = inode;
	pend->inode = NULL;
	pend->request.waits_ms = writes ? WREP_WAITS_LONG : 0;
	internal = pend->handle->opener != FSD_BY_APPLICATION;
	fsd_moved_walk(pend->tid, 0, 0, 0);
	if (!internal && writes) /* notes the path, so that no rename falls between the two checks */
		wrep_file_check_name(inode->file, false, &pend->op);
	if (!internal && writes)
		rv = fsd_moved_admit(pend->fs, inode, pend->tid);
	else /* the kernel would not repeat an fchmod that follows */
		fsd_moved_admit_thread(pend->tid, inode->id);
	return rv ? rv : fsd_killpriv_then(pend, inode, open_file);
}

void fsd_op_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	static const struct fsd_request_kind opens = {.enters = FSD_ENTERS_TO_READ,
						      .needs_inode = true,
						      .start = start_open,
						      .reply = reply_open};
	static const struct fsd_request_kind cuts = {.needs_inode = true,
						     .start = start_open,
						     .reply = reply_open};
	struct fsd_pend args = {.ino = ino, .flags = fi->flags};

	if (fi->flags & O_TRUNC)
		args.killpriv = fsd_killpriv_of_file(fi);
	fsd_fresh_open(req, fi->flags & O_TRUNC ? &cuts : &opens, &args);
}

/* A database's open waits no longer than that for the right to write: what it gets then has SQLite's busy timeout wait. */
#define CREATE_WAITS_MS 1000

/* `kept` is the path from here on. */
static int start_create(struct fsd_pend *pend, const char *path)
{
	struct fsd *fs = pend->fs;
	struct wrep_new_file as;
	enum wrep_kind kind;
	bool internal;
	int rv;

	if (!wrep_name_kind(fs->wrep, path, &kind)) {
		rv = wrep_name_refusal(path);
		if (rv == -EPERM)
			fsd_log_refusal("to create", pend->name);
		return rv;
	}
	free(pend->kept);
	pend->kept = strdup(path);
	if (!pend->kept || make_handle(pend))
		return -ENOMEM;
	as = fsd_new_file(fs, pend->req, pend->parent, pend->asked.mode);
	as.flags = pend->flags;
	pend->asked = (struct wrep_attr){.mode = as.mode, .uid = as.uid, .gid = as.gid};
	if (wrep_placeholder_suits(fs->wrep, path, pend->flags))
		pend->request.waits_ms = CREATE_WAITS_MS;
	internal = pend->handle->opener != FSD_BY_APPLICATION;
	return wrep_create(fs->wrep, path, &as, internal, &pend->op);
}

/* This node may not write, and the request waits no longer. Returns as wrep_create(), but never WREP_PENDING. */
static int create_without_writing(struct fsd_pend *pend)
{
	static struct fsd_log_limit limit;
	const struct wrep_new_file as = {pend->asked.mode, pend->asked.uid, pend->asked.gid, pend->flags};
	struct wrep *w = pend->fs->wrep;
	enum wrep_kind kind;

	if (wrep_placeholder_suits(w, pend->kept, pend->flags))
		return wrep_placeholder_create(w, pend->kept, &as, &pend->op);
	wrep_name_kind(w, pend->kept, &kind);
	fsd_log_limited(&limit, 'W', "refused to create a %s: %s name=%s",
			kind == WREP_DB ? "database" : "file", wrep_why_no_writes(w), pend->kept);
	return -EROFS;
}

/* Gives the handle the file that walrepl has created. 0 or -errno. */
static int take_new_file(struct fsd_pend *pend, struct fuse_file_info *fi)
{
	struct fsd_handle *handle = pend->handle;
	int rv;

	handle->inode = fsd_inode_of(pend->fs, wrep_file_ref(pend->op.file));
	rv = handle->inode ? choose_io(pend, fi) : -ENOMEM;
	if (!handle->inode)
		wrep_file_release(pend->op.file, &handle->wrep, handle->opener != FSD_BY_APPLICATION);
	wrep_file_unref(pend->op.file);
	return rv;
}

/* Has another node given the name to a file that the kernel may have cached? The reply would cut that cache (core/size.h).
 * After ESTALE the kernel looks the name up, and opens the file. */
static bool has_met_known_file(const struct fsd_pend *pend)
{
	const struct fsd_inode *inode = pend->handle->inode;

	return !(pend->flags & (O_EXCL | O_TRUNC)) && fsd_inode_is_looked_up(pend->fs, inode) &&
	       wrep_file_is_regular(inode->file);
}

static void reply_create(struct fsd_pend *pend, int result)
{
	struct fsd *fs = pend->fs;
	struct fsd_handle *handle = pend->handle;
	struct fuse_file_info fi = {0};

	if (result == -EROFS && !wrep_is_ready(fs->wrep))
		result = -ETIMEDOUT; /* a fetch has begun: it may be there */
	fsd_catch_up_report(pend, pend->kept, result);
	if (result == -EROFS && handle->opener == FSD_BY_APPLICATION)
		result = create_without_writing(pend);
	if (!result)
		result = take_new_file(pend, &fi);
	if (!result && has_met_known_file(pend))
		result = -ESTALE;
	if (result) {
		fsd_name_cache_answers(pend->parent, pend->name, result);
		fuse_reply_err(pend->req, -result);
		return;
	}
	fsd_name_cache_leads_to(fs, pend->parent, pend->name, handle->inode);
	if (wrep_file_is_database(handle->inode->file))
		fsd_alias_keeps(handle->inode, pend->parent, pend->name);
	handle->wrep.closes_unseen = closes_as_sqlite(fs, handle);
	fsd_handle_describe(handle, &fi);
	pend->owns_handle = fsd_entry_reply(fs, pend->req, handle->inode, &fi) != 0;
}

void fsd_op_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
		   struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.start_at = start_create,
						     .reply = reply_create};

	fsd_request_begin(req, &kind,
			  &(struct fsd_pend){.parent = parent,
					     .name = name,
					     .asked.mode = mode & 07777,
					     .flags = fi->flags});
}

static int start_tmpfile(struct fsd_pend *pend)
{
	struct wrep_new_file as = fsd_new_file(pend->fs, pend->req, pend->parent, pend->asked.mode);
	const int rv = make_handle(pend);

	as.flags = O_RDWR | O_EXCL;
	return rv ? rv : wrep_unnamed_create(pend->fs->wrep, &as, &pend->op);
}

static void reply_tmpfile(struct fsd_pend *pend, int result)
{
	struct fuse_entry_param entry = {0};
	struct fuse_file_info fi = {0};

	if (!result)
		result = take_new_file(pend, &fi);
	if (!result)
		result = fsd_inode_attr(pend->handle->inode, &entry.attr);
	if (result) {
		fuse_reply_err(pend->req, -result);
		return;
	}
	entry.ino = pend->handle->inode->id;
	entry.attr.st_nlink = 1; /* the kernel subtracts it */
	fsd_size_opened(pend->fs, pend->handle, 0, 0);
	fsd_handle_describe(pend->handle, &fi);
	fsd_inode_looked_up(pend->fs, pend->handle->inode);
	pend->owns_handle = fuse_reply_create(pend->req, &entry, &fi) != 0;
	if (pend->owns_handle)
		fsd_inode_forget(pend->fs, entry.ino, 1);
}

void fsd_op_tmpfile(fuse_req_t req, fuse_ino_t parent, mode_t mode, struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.start = start_tmpfile, .reply = reply_tmpfile};
	/* The handle is a copier's. The kernel itself enforces the caller's O_EXCL. */
	const struct fsd_pend args = {.parent = parent,
				      .asked.mode = mode & 07777,
				      .flags = (fi->flags & ~O_TMPFILE) | O_CREAT | O_EXCL};

	fsd_request_begin(req, &kind, &args);
}
