/* Attributes and their changes.
 *
 * The kernel keeps a database's attributes, since SQLite asks for its size in every transaction while
 * the -wal is empty. It knows the changes that applications here make. The daemon's own changes are
 * invalidated together with the content. An empty -journal is the only side file whose attributes it keeps. Those of directories and
 * regular files it keeps while this node watches them (core/name_cache.h), and with strict reads only under the read lease
 * (core/leased.h).
 *
 * A stat(2) of a lost file waits for its repair, or fails. The kernel also asks for attributes to check a permission, so an open
 * does the same. A removal or a rename needs only the lookup, which succeeds.
 *
 * The directory at the top has its owner and mode from core/top.h, the rest from this node's data directory.
 */
#include "ops/ops.h"
#include "reads.h"

#include <errno.h>
#include <signal.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>
#include "base/bound_folder.h"
#include "base/file_time.h"
#include "base/log.h"
#include "base/owners.h"
#include "base/process.h"
#include "closes.h"
#include "core/admission.h"
#include "core/after_write.h"
#include "core/caller.h"
#include "core/catch_up.h"
#include "core/handle.h"
#include "core/inode.h"
#include "core/killpriv.h"
#include "core/leased.h"
#include "core/moved.h"
#include "core/recheck.h"
#include "core/request.h"
#include "core/settle.h"
#include "core/signals.h"
#include "core/top.h"
#include "locals.h"
#include "mount/clone.h"
#include "mount/session.h"
#include "mount/status_socket.h"
#include "ops/lookup.h"
#include "strict_reads.h"
#include "watched.h"

/* The kernel asks for them whenever a path leads through there: five times for a commit with journal_mode=DELETE. Names
 * that come from other nodes change them without its knowledge. */
#define ROOT_TIMEOUT_S 0.1
/* For a watched directory. Programs in it may use its names for this long after the daemon has ended. */
#define DIRECTORY_TIMEOUT_S 1.0
#define JOURNAL_TIMEOUT_S 1.0 /* the daemon may remove it */
#define BAR_PATIENCE_MS 50
#define POOL_LOOK_MS 20

/* `inside`: walrepl may be asked. */
static int root_attr(struct fsd *fs, bool inside, struct stat *st)
{
	const int rv = inside ? wrep_top_stat(fs->wrep, st) : 0;
	struct stat top;

	if (rv)
		return rv;
	if ((!inside && fstat(fs->data_fd, st)) || fstat(fs->top_fd, &top))
		return -errno;
	st->st_mode = top.st_mode;
	st->st_uid = top.st_uid;
	st->st_gid = top.st_gid;
	fsd_owners_to_local(&fsd_node_owners, st);
	st->st_ino = FUSE_ROOT_ID;
	st->st_nlink = 2 + (inside ? wrep_dir_count(fs->wrep, "") : 0);
	return 0;
}

static bool is_journal(const struct fsd_inode *inode)
{
	return inode->file && wrep_file_kind(inode->file) == WREP_JOURNAL;
}

/* Is the inode covered by a watch? Ask before its attributes are read. */
static bool is_watched(struct fsd *fs, const struct fsd_inode *inode)
{
	struct fsd_look look;

	if (inode->file)
		return fsd_name_cache_cover(inode) == FSD_COVERED &&
		       (is_journal(inode) || wrep_file_is_at_rest(inode->file));
	look = fsd_name_cache_look(fs, inode->id);
	return fsd_name_cache_attributes(&look);
}

/* The timeout of attributes that other nodes can change, which is `usual_s` unless reads are strict. */
static double shared_timeout(struct fsd *fs, fuse_req_t req, double usual_s)
{
	return fs->strict_reads ? fsd_leased_timeout(fs, req) : usual_s;
}

/* Seconds for which the kernel may keep them. A removed file that somebody has open: once it is closed, its name must lead
 * nowhere. The daemon clears set-ID bits unknown to the kernel. */
static double attr_timeout(struct fsd *fs, fuse_req_t req, const struct fsd_inode *inode,
			   const struct stat *st, bool is_covered)
{
	if (!st->st_nlink)
		return 0;
	if (inode->dir)
		return is_covered && !fsd_name_cache_is_barred(inode->id)
			       ? shared_timeout(fs, req, DIRECTORY_TIMEOUT_S)
			       : fsd_directory_moment(fs, inode->id);
	if (is_journal(inode))
		return is_covered && !st->st_size ? JOURNAL_TIMEOUT_S : 0;
	if (wrep_stat_may_wait(inode->file) || !wrep_stat_time_may_be_kept(inode->file, st))
		return 0;
	if (fs->strict_reads && fsd_is_closed_database(inode))
		return 0;
	if (wrep_file_is_database(inode->file))
		return wrep_pool_is_in_doubt(inode->file) ? 0 : FSD_KEPT_S;
	is_covered &= !(st->st_mode & (S_ISUID | S_ISGID));
	return is_covered ? shared_timeout(fs, req, FSD_KEPT_S) : 0;
}

/* Must the caller get the top's attributes even on a stale node? */
static bool never_waits(pid_t tid)
{
	char name[32];

	fsd_process_name(fsd_process_of(tid), name, sizeof(name));
	return !strcmp(name, "dqlitefs") || !strcmp(name, "df") || !strcmp(name, "umount");
}

static void answer_root(struct fsd *fs, fuse_req_t req)
{
	const bool inside = fsd_enter_as(fs, req, false);
	struct stat st;
	/* A daemon that has closed walrepl gets no recalls, so no path may go on to a kept name. */
	const bool refuses = !inside && fs->strict_reads && fsd_admission_is_shut(fs) &&
			     !never_waits(fuse_req_ctx(req)->pid);
	const int rv = refuses ? -ENOTCONN : root_attr(fs, inside, &st);
	const bool is_kept = !fsd_name_cache_is_barred(FUSE_ROOT_ID) && (inside || !fs->strict_reads);

	fsd_session_note_uring(fs->session, fuse_req_is_uring(req));
	if (rv)
		fsd_reply_read_err(req, rv);
	else
		fuse_reply_attr(req, &st, is_kept ? shared_timeout(fs, req, ROOT_TIMEOUT_S) : 0);
	if (inside)
		fsd_leave(fs);
}

static void reply_attr(fuse_req_t req, struct fsd_inode *inode, const struct stat *st,
		       double timeout_s)
{
	struct fuse_entry_param reply = {.attr = *st, .attr_timeout = timeout_s};
	struct fsd *fs = fsd_of(req);

	if (fsd_is_internal_open(fs, req)) {
		/* To take in another size the kernel locks the last page, which a write may hold until the cleaner has opened the
		 * file (after_write.c). After an invalidation it ignores the answer. */
		if (!fsd_keep_kernel_size(fs, req, fsd_size_is_opening(inode), &reply.attr))
			fsd_session_invalidate(fs->session, inode->id, FSD_ATTRIBUTES_ONLY, 0);
		fuse_reply_attr(req, &reply.attr, 0);
	} else if (!fsd_cache_holds_reply(req, inode, &reply, FSD_SIZE_REPORTS)) {
		fuse_reply_attr(req, st, timeout_s);
	}
}

static bool is_of_application(struct fsd *fs, fuse_req_t req)
{
	return !fsd_is_internal(fs, req) && !fsd_name_cache_is_own(req) && !fsd_recheck_is_own(req);
}

/* `by_handle`: the kernel asks for a read or write of an open file, which needs only the size. False: the file is lost, and the
 * request, which `may_wait`, is still to be answered. */
static bool try_answer(struct fsd *fs, fuse_req_t req, fuse_ino_t ino, bool by_handle,
		       bool may_wait)
{
	struct fsd_inode *inode;
	bool is_covered, is_lost;
	struct stat st;
	int rv;

	if (ino == FUSE_ROOT_ID) {
		answer_root(fs, req);
		return true;
	}
	if (!fsd_enter(fs, req))
		return true;
	inode = fsd_inode_find(fs, ino);
	if (inode && inode->dir)
		atomic_store(&inode->is_known, true);
	is_covered = inode && is_watched(fs, inode);
	rv = inode ? fsd_inode_stat(inode, &st) : -ESTALE;
	is_lost = inode && fsd_inode_is_lost(rv, &st);
	if (is_lost && (by_handle || !is_of_application(fs, req))) {
		rv = 0;
	} else if (is_lost && may_wait) {
		fsd_inode_unref(fs, inode);
		fsd_leave(fs);
		return false;
	}
	/* SQLite asks how long a database is before each transaction, unless it has the -wal open, and before it opens that:
	 * so the connections that knew the former one end here, and no other does. */
	if (!rv && inode->file && !st.st_nlink &&
	    wrep_file_is_superseded(inode->file, fuse_req_ctx(req)->pid))
		rv = -ESTALE;
	/* The kernel is to look up the name that it keeps of a -journal that has gone. Its writer's fstat(2) looks the same. */
	if (!rv && is_covered && is_journal(inode) && !st.st_nlink && !by_handle &&
	    !wrep_file_is_journal_of(inode->file, fuse_req_ctx(req)->pid))
		rv = -ESTALE;
	if (rv && inode && !fsd_is_internal(fs, req)) {
		const pid_t tid = fuse_req_ctx(req)->pid;

		atomic_store(&inode->failed_for,
			     tid && !by_handle ? fsd_process_of(tid) : FSD_SOME_HOLDER);
	}
	/* The kernel keeps the name of a -wal, which may be hidden by now. */
	if (!rv && inode->file && !by_handle && wrep_file_kind(inode->file) == WREP_WAL &&
	    !fsd_is_internal(fs, req) && !wrep_file_look(inode->file))
		rv = -ESTALE;
	if (rv)
		fsd_reply_read_err(req, rv);
	else
		reply_attr(req, inode, &st,
			   is_lost ? 0 : attr_timeout(fs, req, inode, &st, is_covered));
	if (inode)
		fsd_inode_unref(fs, inode);
	fsd_leave(fs);
	return true;
}

static int start_beside_repair(struct fsd_pend *pend)
{
	return wrep_file_await_repair(pend->inode->file, WREP_REPAIR_WAIT_MS, &pend->op);
}

static void reply_after_repair(struct fsd_pend *pend, int result)
{
	try_answer(pend->fs, pend->req, pend->ino, false, false);
}

static void answer(struct fsd *fs, fuse_req_t req, fuse_ino_t ino, bool by_handle)
{
	static const struct fsd_request_kind awaits_repair = {.enters = FSD_ENTERS_TO_READ,
							      .needs_inode = true,
							      .start = start_beside_repair,
							      .reply = reply_after_repair};

	if (!try_answer(fs, req, ino, by_handle, true))
		fsd_request_begin(req, &awaits_repair, &(struct fsd_pend){.ino = ino});
}

/* With strict reads, no path passes a bar. But the call may hold the directory's lock, which the expiry needs. So after a moment it
 * is sent back with ESTALE: the kernel releases the lock, and repeats the call once. Further calls may have queued for the lock, so
 * they are sent back at once. A retry begins behind all earlier bars, and waits there. `flags`: the call is known to hold no lock. */
static int start_at_bar(struct fsd_pend *pend)
{
	const uint64_t waited_ms = rlog_clock_ms() - pend->request.arrived_ms;
	const struct fsd_bar bar = fsd_name_cache_bar(pend->ino);
	struct fsd_caller *caller = pend->tid ? fsd_caller_of(pend->tid) : NULL;
	const bool is_due = caller ? bar.has_sent_back || waited_ms >= BAR_PATIENCE_MS
				   : waited_ms >= fsd_name_cache_hold_ms(pend->fs);

	if (!bar.number)
		return 0;
	if (caller && !pend->flags)
		pend->flags = bar.number <= caller->last_bar ||
			      (is_due && fsd_process_only_reads(pend->tid));
	if (pend->flags ? waited_ms < pend->fs->commit_timeout_ms : !is_due)
		return wrep_wait_change(&pend->op, NULL, 0, 1);
	const uint64_t last_bar = fsd_name_cache_sends_back(pend->ino);

	if (caller)
		caller->last_bar = last_bar;
	return -ESTALE;
}

static void reply_at_bar(struct fsd_pend *pend, int result)
{
	if (result)
		fuse_reply_err(pend->req,
			       result == -ESTALE || result == -ETIMEDOUT ? ESTALE : ENOTCONN);
	else
		answer(pend->fs, pend->req, pend->ino, false);
}

/* A path may lead through the directory to a name that has to expire first. */
static void reply_passage(struct fsd_pend *pend, int result)
{
	static const struct fsd_request_kind at_bar = {.enters = FSD_ENTERS_TO_READ,
						       .start = start_at_bar,
						       .reply = reply_at_bar};
	struct fsd_pend *held;

	if (pend->fs->strict_reads) {
		fsd_request_begin(pend->req, &at_bar, &(struct fsd_pend){.ino = pend->ino});
		return;
	}
	held = fsd_pend_new(pend->req, &(struct fsd_pend){.ino = pend->ino});
	if (!held) {
		fuse_reply_err(pend->req, ENOMEM);
		return;
	}
	held->kind = pend->kind;
	if (!fsd_name_cache_holds(held))
		answer(pend->fs, pend->req, pend->ino, false);
}

/* `flags`: the doubt may end. */
static void reply_doubted(struct fsd_pend *pend, int result)
{
	struct fsd_inode *inode = pend->flags ? fsd_inode_find(pend->fs, pend->ino) : NULL;

	if (inode) {
		fsd_name_cache_doubt_ends(inode);
		fsd_inode_unref(pend->fs, inode);
	}
	answer(pend->fs, pend->req, pend->ino, false);
}

static int start_beside_writer(struct fsd_pend *pend)
{
	struct fsd *fs = pend->fs;
	int rv;

	if (!fsd_enter_as(fs, pend->req, false))
		return 0;
	pend->inode = fsd_inode_find(fs, pend->ino);
	wrep_request_begin(fs->wrep, &pend->request, &pend->op);
	rv = pend->inode ? wrep_stat_wait(pend->inode->file, &pend->op) : 0;
	if (rv != WREP_PENDING)
		fsd_request_done(&pend->op, rv);
	fsd_leave(fs);
	return WREP_PENDING;
}

static const struct fsd_request_kind follows = {.enters = FSD_ENTERS_ITSELF,
						.start = start_beside_writer,
						.reply = reply_doubted};
static const struct fsd_request_kind passes = {.enters = FSD_ENTERS_ITSELF,
					       .start = fsd_fresh_start,
					       .reply = reply_passage};

/* The rename waits for the daemon's own threads, and may wait for a transaction that holds up the applier. */
static bool is_paused(struct fsd *fs, fuse_req_t req, fuse_ino_t directory, uint64_t arrived_ms)
{
	return fsd_name_cache_is_paused(directory, arrived_ms) &&
	       rlog_clock_ms() < arrived_ms + fsd_name_cache_hold_ms(fs) &&
	       tgkill(getpid(), fuse_req_ctx(req)->pid, 0) != 0 && !wrep_is_held_up(fs->wrep);
}

static int start_paused(struct fsd_pend *pend)
{
	const bool waits = is_paused(pend->fs, pend->req, pend->ino, pend->request.arrived_ms);

	return waits ? wrep_wait_change(&pend->op, NULL, 0, 1) : 0;
}

static void reply_paused(struct fsd_pend *pend, int result)
{
	fsd_request_begin(pend->req, &passes, &(struct fsd_pend){.ino = pend->ino});
}

/* May a GETATTR of the directory have to wait? With strict reads, a stale node first bars all names that it has watched. */
static bool is_barred(struct fsd *fs, fuse_req_t req, fuse_ino_t directory)
{
	const bool is_stale = fs->strict_reads && wrep_watches_end_if_stale(fs->wrep);

	return fsd_name_cache_is_barred(directory) &&
	       !(is_stale && directory == FUSE_ROOT_ID && never_waits(fuse_req_ctx(req)->pid));
}

/* May the request be the fstat with which SQLite begins to read old rows under another connection's lock? */
static bool may_begin_old_read(fuse_req_t req, struct wrep_file *file)
{
	const pid_t tid = fuse_req_ctx(req)->pid;

	return wrep_pool_is_in_doubt(file) && wrep_pool_shares_lock(file, tid) &&
	       fsd_process_may_be_in_fstat(tid);
}

static int start_in_pool(struct fsd_pend *pend)
{
	static struct fsd_log_limit limit;
	const int rv = wrep_pool_admit(pend->inode->file, pend->fs->commit_timeout_ms);

	if (rv == -EAGAIN)
		return fsd_signals_has(pend) ? -EINTR : wrep_wait_change(&pend->op, NULL, 0, POOL_LOOK_MS);
	if (rv)
		fsd_log_limited(&limit, 'W',
				"refused a read under the lock of another connection, because it may "
				"miss a commit: end the process's open transactions name=%s tid=%d",
				wrep_file_name(pend->inode->file), (int)pend->tid);
	return rv;
}

static void reply_in_pool(struct fsd_pend *pend, int result)
{
	if (result)
		fuse_reply_err(pend->req, -result);
	else
		fsd_request_begin(pend->req, &follows, &(struct fsd_pend){.ino = pend->ino});
}

/* False: the request need not wait for anything, and is still to be answered. Only once inside. */
static bool answer_later(struct fsd *fs, fuse_req_t req, fuse_ino_t ino)
{
	static const struct fsd_request_kind pauses = {.enters = FSD_ENTERS_TO_READ,
						       .start = start_paused,
						       .reply = reply_paused};
	static const struct fsd_request_kind doubts = {.enters = FSD_ENTERS_ITSELF,
						       .start = fsd_fresh_start,
						       .reply = reply_doubted};
	static const struct fsd_request_kind pools = {.enters = FSD_ENTERS_TO_READ,
						      .needs_inode = true,
						      .start = start_in_pool,
						      .reply = reply_in_pool};
	struct fsd_inode *inode = fsd_inode_find(fs, ino);
	const bool is_in_pool = inode && inode->file && may_begin_old_read(req, inode->file);
	const bool is_in_doubt = inode && inode->file && fsd_name_cache_cover(inode) == FSD_IN_DOUBT;
	const bool has_writer = inode && inode->file && wrep_stat_may_wait(inode->file);
	const bool is_directory = !inode || inode->dir;
	const bool waits = (is_in_pool || is_in_doubt || has_writer ||
			    (is_directory && is_barred(fs, req, ino))) &&
			   is_of_application(fs, req);

	if (waits && is_in_pool)
		fsd_request_begin(req, &pools, &(struct fsd_pend){.ino = ino});
	else if (waits && has_writer)
		fsd_request_begin(req, &follows, &(struct fsd_pend){.ino = ino});
	else if (waits && is_in_doubt)
		fsd_fresh_open(req, &doubts,
			       &(struct fsd_pend){.ino = ino,
						  .flags = fsd_name_cache_doubt_may_end(inode)});
	else if (waits && is_paused(fs, req, ino, rlog_clock_ms()))
		fsd_request_begin(req, &pauses, &(struct fsd_pend){.ino = ino});
	else if (waits)
		fsd_request_begin(req, &passes, &(struct fsd_pend){.ino = ino});
	if (inode)
		fsd_inode_unref(fs, inode);
	return waits;
}

void fsd_op_getattr(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	const int refusal = fi ? 0 : fsd_recheck_getattr(fs, req);
	bool waits = false;

	if (fsd_status_socket_getattr(req, ino))
		return;
	if (refusal) {
		fuse_reply_err(req, -refusal);
		return;
	}
	if (ino == FSD_BY_NUMBER_ID) {
		fuse_reply_attr(req, &(struct stat)FSD_BY_NUMBER_ATTR, 0);
		return;
	}
	if (fi)
		fsd_size_heard_handle(fsd_handle_of(fs, fi));
	if (!fi && fsd_enter_as(fs, req, false)) {
		waits = answer_later(fs, req, ino);
		fsd_leave(fs);
	}
	if (!waits)
		answer(fs, req, ino, fi);
}

/* The attributes after a change that has succeeded. Another node may have revoked the inode meanwhile, for example by renaming
 * the database. ESTALE would make the kernel repeat the change on whatever has the name now, or report a failure. So it gets
 * the previous attributes, which it does not keep. */
static int attr_after_change(const struct fsd_pend *pend, struct stat *st)
{
	const int rv = fsd_inode_attr(pend->inode, st);

	if (rv != -ESTALE || !pend->setattr.before.st_mode)
		return rv;
	*st = pend->setattr.before;
	return 0;
}

/* No name is kept in a directory with the sticky bit (core/name_cache.c). */
static void note_directory_mode(struct fsd *fs, fuse_req_t req, const struct wrep_attr *attr)
{
	if ((attr->valid & WREP_ATTR_MODE) && (attr->mode & S_ISVTX) && fsd_enter_as(fs, req, false)) {
		wrep_watches_recall(fs->wrep);
		fsd_leave(fs);
	}
}

/* Has an application truncated a database through its handle? */
static bool resizes_database(const struct fsd_pend *pend)
{
	struct wrep_file *file = pend->inode->file;

	return pend->setattr.cuts && pend->setattr.before.st_mode && pend->handle &&
	       pend->handle->opener == FSD_BY_APPLICATION && wrep_file_kind(file) == WREP_DB &&
	       !wrep_file_is_ordinary(file) && !wrep_file_is_uploading(file);
}

static enum fsd_size_reply size_reply(const struct fsd_pend *pend, const struct stat *st)
{
	if (resizes_database(pend) && st->st_size > pend->setattr.before.st_size)
		return FSD_SIZE_GROWS;
	return pend->setattr.cuts ? FSD_SIZE_CUTS : FSD_SIZE_KEEPS;
}

static void reply_setattr(struct fsd_pend *pend, int result)
{
	struct stat st;

	if (pend->setattr.cuts)
		fsd_size_changed(pend->inode);
	fsd_size_changing(pend->inode);
	if (pend->handle && pend->inode->file)
		fsd_handle_note_loss(pend->handle, pend->tid, result);
	if (pend->inode->dir)
		note_directory_mode(pend->fs, pend->req, &pend->asked);
	if (!result)
		result = attr_after_change(pend, &st);
	if (!result &&
	    fsd_cache_holds_reply(pend->req, pend->inode, &(struct fuse_entry_param){.attr = st},
				  size_reply(pend, &st)))
		return;
	if (!result)
		fuse_reply_attr(pend->req, &st, 0); /* not to be kept: see settle.c */
	else if (
		pend->setattr.cuts) /* the file may have been cut all the same: the kernel forgets what it knows */
		fsd_refusals_push(pend, -result);
	else
		fuse_reply_err(pend->req, -result);
}

/* The size is changed, or is to stay: change the rest. Returns as walrepl does. */
static int setattr_rest(struct fsd_pend *pend, int result)
{
	if (!result && pend->setattr.rest.valid) {
		pend->op = (struct wrep_op){.done = fsd_request_done,
					    .tid = pend->tid,
					    .in_vain = pend->op.in_vain};
		result = pend->inode->dir
				 ? wrep_dir_setattr(pend->inode->dir, &pend->setattr.rest, &pend->op)
				 : wrep_file_setattr(pend->inode->file, &pend->setattr.rest, &pend->op);
	}
	return result;
}

static void truncate_done(struct wrep_op *op, int result)
{
	result = setattr_rest(fsd_pend_of(op), result);
	if (result != WREP_PENDING)
		fsd_request_done(op, result);
}

static int change_attributes(struct fsd_pend *pend)
{
	int rv = 0;

	if (pend->setattr.cuts) {
		pend->op.done = truncate_done;
		rv = wrep_file_truncate(pend->inode->file, pend->cut_to, &pend->op);
	}
	return rv == WREP_PENDING ? rv : setattr_rest(pend, rv);
}

/* The folder from which root binds directories stays root's. A `chown -R` or `chmod -R` passes it by without an error, because many
 * images run one at each start. */
static void keep_bound_folder(const struct fsd_inode *inode, struct wrep_attr *attr)
{
	if (!inode->dir || strcmp(wrep_dir_path(inode->dir), FSD_LAYOUT_HIDDEN) != 0)
		return;
	if (attr->uid)
		attr->valid &= ~WREP_ATTR_UID;
	if (attr->mode & (S_IWGRP | S_IWOTH))
		attr->valid &= ~WREP_ATTR_MODE;
}

static int start_setattr(struct fsd_pend *pend)
{
	struct fsd_inode *inode = pend->inode;
	const bool sizes = pend->flags & FUSE_SET_ATTR_SIZE;
	int rv = 0;

	fsd_settle_heard(pend->fs, inode);
	if (pend->handle)
		fsd_size_heard_handle(pend->handle);
	keep_bound_folder(inode, &pend->asked);
	pend->setattr.rest = pend->asked;
	if (fsd_inode_attr(inode, &pend->setattr.before))
		pend->setattr.before.st_mode = 0;
	if (sizes && pend->handle && fsd_handle_has_lost_stores(pend->handle))
		rv = -EIO;
	if (sizes && !pend->handle) /* ftruncate(2) has a handle, so this came by a path */
		rv = fsd_moved_admit_thread(pend->tid, inode->id);
	if (!rv && !pend->handle)
		rv = fsd_request_check_name(pend);
	if (!rv && sizes && !pend->handle) /* truncate(2), by a path */
		rv = fsd_moved_admit(pend->fs, inode, pend->tid);
	pend->setattr.cuts = !rv && sizes && inode->file;
	/* Until the answer the kernel writes back no mapped page, so the applier must not wait for a drop (cache.c). */
	if (pend->setattr.cuts && !pend->setattr.cut_inode && wrep_file_is_regular(inode->file)) {
		pend->setattr.cut_inode = fsd_inode_find(pend->fs, inode->id);
		fsd_cache_write_begin(inode);
	}
	return rv ? rv : fsd_killpriv_then(pend, inode, change_attributes);
}

static void wanted_times(const struct stat *st, int valid, struct wrep_attr *attr)
{
	struct timespec now;

	if (!(valid & (FUSE_SET_ATTR_ATIME | FUSE_SET_ATTR_MTIME | FUSE_SET_ATTR_ATIME_NOW |
		       FUSE_SET_ATTR_MTIME_NOW)))
		return;
	attr->valid |= WREP_ATTR_TIMES;
	clock_gettime(CLOCK_REALTIME, &now);
	attr->atime.tv_nsec = UTIME_OMIT;
	attr->mtime.tv_nsec = UTIME_OMIT;
	if (valid & FUSE_SET_ATTR_ATIME)
		attr->atime = fsd_file_time_clamp(st->st_atim);
	if (valid & FUSE_SET_ATTR_MTIME)
		attr->mtime = fsd_file_time_clamp(st->st_mtim);
	if (valid & FUSE_SET_ATTR_ATIME_NOW)
		attr->atime = now;
	if (valid & FUSE_SET_ATTR_MTIME_NOW)
		attr->mtime = now;
}

static void top_changed(struct wrep_op *op, int result)
{
	struct fsd_pend *pend = fsd_pend_of(op);

	if (!result)
		result = fsd_top_change(pend->fs, &pend->setattr.rest, op);
	if (result != WREP_PENDING)
		fsd_request_done(op, result);
}

static int start_setattr_root(struct fsd_pend *pend)
{
	const struct timespec times[2] = {pend->asked.atime, pend->asked.mtime};

	if ((pend->asked.valid & WREP_ATTR_TIMES) && futimens(pend->fs->data_fd, times))
		return -errno;
	pend->setattr.rest = pend->asked;
	pend->op.done = top_changed;
	return fsd_top_change(pend->fs, &pend->setattr.rest, &pend->op);
}

static void reply_setattr_root(struct fsd_pend *pend, int result)
{
	struct stat st;

	if (result)
		fuse_reply_err(pend->req, -result);
	else if (root_attr(pend->fs, false, &st))
		fuse_reply_err(pend->req, EIO);
	else
		fuse_reply_attr(pend->req, &st, 0);
}

void fsd_op_setattr(fuse_req_t req, fuse_ino_t ino, struct stat *st, int valid,
		    struct fuse_file_info *fi)
{
	static const struct fsd_request_kind kind = {.needs_inode = true,
						     .start = start_setattr,
						     .reply = reply_setattr};
	static const struct fsd_request_kind of_root = {.start = start_setattr_root,
							.reply = reply_setattr_root};
	struct wrep_attr attr = {.mode = st->st_mode & 07777,
				 .uid = fsd_id_to_cluster(&fsd_node_owners.users, st->st_uid),
				 .gid = fsd_id_to_cluster(&fsd_node_owners.groups, st->st_gid)};

	attr.valid = (valid & FUSE_SET_ATTR_MODE ? WREP_ATTR_MODE : 0) |
		     (valid & FUSE_SET_ATTR_UID ? WREP_ATTR_UID : 0) |
		     (valid & FUSE_SET_ATTR_GID ? WREP_ATTR_GID : 0);
	wanted_times(st, valid, &attr);
	if (ino == FUSE_ROOT_ID) {
		fsd_request_begin(req, &of_root, &(struct fsd_pend){.ino = ino, .asked = attr});
		return;
	}
	fsd_request_begin(req, &kind,
			  &(struct fsd_pend){.ino = ino,
					     .flags = valid,
					     .killpriv = fsd_killpriv_of_setattr(valid),
					     .asked = attr,
					     .cut_to = (uint64_t)st->st_size,
					     .handle = fi ? fsd_handle_of(fsd_of(req), fi) : NULL,
					     .request.waits_ms = WREP_WAITS_LONG});
}
