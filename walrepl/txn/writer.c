/* See writer.h.
 *
 * When a write without a journal fails, SQLite may be unable to undo the transaction: journal_mode=OFF has no journal, and
 * with MEMORY older versions (3.40) discard theirs when the cache cannot spill. It releases its lock all the same. So the
 * pages are dropped before the writer gets the error, and the transaction is UNDONE.
 *
 * Without fsync, earlier transactions may have been in the overlay too, and other connections may have read them. If the
 * writer released its lock between them, they wrote page 1. The rollback restores page 1, and if the file holds that
 * page, there was no earlier transaction. If the writer keeps its lock (locking_mode=EXCLUSIVE), it does so now too. So the
 * transaction stays UNDONE until the lock is released, and meanwhile the writer may only restore what the file holds.
 */
#include "txn/writer.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include "base/io.h"
#include "db/attach.h"
#include "db/links.h"
#include "db/permission.h"
#include "db/table.h"
#include "db/users.h"
#include "pages/overlay.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "txn/abort.h"
#include "txn/commit.h"
#include "txn/exclusive.h"
#include "txn/journal_guard.h"
#include "txn/lost.h"
#include "txn/outdated.h"
#include "txn/proxy.h"
#include "txn/shape.h"
#include "txn/side_files.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"

/* ---- is it SQLite? ------------------------------------------------------------------------------- */

void wrep_writer_find_lock(struct wrep_db *db, struct wrep_write *w)
{
	const struct wrep_config *config = &db->w->config;
	const pid_t holder = config->host.lock_holder(config->host_ctx, w->file, WREP_SHARED_FIRST);

	if (holder < 0)
		w->listed_lock = WREP_HOLD_OFD;
	else if (holder == wrep_users_process_of(db, w->op->tid))
		w->listed_lock = WREP_HOLD_POSIX;
	else
		w->listed_lock = WREP_HOLD_OPEN;
}

static enum wrep_hold lock_of(const struct wrep_db *db, const struct wrep_write *w)
{
	return w->listed_lock ? w->listed_lock : wrep_hold_of(db->w, w->op->tid, w->file);
}

static void read_header(struct wrep_db *db, const struct wrep_write *w, struct wrep_evidence *e)
	REQUIRES(db->lock)
{
	if (w->off || w->len < sizeof e->header)
		return;
	if (db->overlay)
		wrep_overlay_read(db->overlay, w->file->fd, e->header, sizeof e->header, 0);
	else /* what cannot be read stays zeros, which is no header and so no evidence */
		(void)rlog_read_some(w->file->fd, e->header, sizeof e->header, 0);
}

bool wrep_writer_is_sqlite(struct wrep_db *db, const struct wrep_write *w,
			   enum wrep_purpose purpose)
{
	static const struct wrep_handle by_name = {.flags = O_WRONLY}; /* truncate(2) */
	const struct wrep_handle *handle = w->op->handle ? w->op->handle : &by_name;
	struct wrep_evidence e = {
		.handle = handle,
		.bytes = w->bytes,
		.len = w->len,
		.off = w->off,
		.has_thread = w->op->tid,
		.page_size = db->state.sum.page_count ? db->state.sum.page_size : 0,
		.is_database = wrep_db_holds_database(db),
		.is_wal_mode = db->state.wal_mode,
		.has_transaction = db->txn.kind,
		.has_hot_journal = purpose == WREP_FOR_JOINED && wrep_journal_is_hot(db),
		.uses_wal = db->files[WREP_WAL] && db->files[WREP_WAL]->is_used,
		.has_new_commit = wrep_db_holds_database(db) && !db->state.is_copy &&
				  handle->opened_version != db->local.version,
	};
	char dot_lock[WREP_FILE_NAME_SIZE]; /* the directory that the VFS unix-dotfile makes */
	struct stat st;

	if (purpose == WREP_FOR_NEW_COPY || purpose == WREP_FOR_COPY)
		e.is_whole = !w->bytes && w->off && wrep_unjournaled_is_whole(db);
	if (purpose == WREP_FOR_COMMIT)
		read_header(db, w, &e);
	const enum wrep_role_verdict verdict = wrep_role_judge(purpose, &e);

	if (verdict != WREP_UP_TO_LOCKS)
		return verdict;
	e.knows_locks = true;
	e.hold = lock_of(db, w);
	/* These cost system calls too, which the holder of SQLite's lock is spared. */
	if (purpose == WREP_FOR_JOINED || !wrep_hold_is_exclusive(e.hold))
		read_header(db, w, &e);
	e.has_hot_journal = !wrep_hold_is_exclusive(e.hold) && wrep_journal_is_hot(db);
	snprintf(dot_lock, sizeof dot_lock, "%s.lock", db->name);
	e.has_dot_lock = (e.hold == WREP_HOLD_NONE || e.hold == WREP_HOLD_OPEN) &&
			 !fstatat(db->w->config.data_fd, dot_lock, &st, AT_SYMLINK_NOFOLLOW);
	return wrep_role_judge(purpose, &e);
}

static bool is_same_process(struct wrep_db *db, pid_t a, pid_t b)
{
	return a == b || wrep_users_process_of(db, a) == wrep_users_process_of(db, b);
}

/* Gives the handle SQLite's role if it has earned that. 1, 0 or WREP_LOCK_UNKNOWN. Sets `*lock` where the write may begin a
 * transaction without a journal. */
static int decide_role(struct wrep_db *db, const struct wrep_write *w, bool hot,
		       enum wrep_hold *lock) REQUIRES(db->lock)
{
	struct wrep_handle *handle = w->op->handle;
	const pid_t tid = w->op->tid, author = db->extra->journal.tid;

	if (w->is_by_proxy) {
		*lock = WREP_HOLD_OPEN;
		return 1;
	}
	if (!handle || (handle->flags & O_ACCMODE) == O_WRONLY)
		return 0;
	if (wrep_has_role(handle, WREP_ROLE_SQLITE) && (hot || handle->writes))
		return 1;
	/* A hot journal that the same process has opened is proof enough. A proxy opens both files (proxy.h). */
	if (!hot || !(is_same_process(db, tid, author) ||
		      (handle->opener && is_same_process(db, handle->opener, author)))) {
		struct wrep_write locked = *w;

		*lock = locked.listed_lock = lock_of(db, w);
		if (*lock == WREP_HOLD_UNKNOWN && tid)
			return WREP_LOCK_UNKNOWN;
		if (!wrep_writer_is_sqlite(db, &locked, WREP_FOR_ADMISSION))
			return 0;
	}
	wrep_users_set_role(db, handle, WREP_ROLE_SQLITE, true);
	return 1;
}

/* ---- admission ----------------------------------------------------------------------------------- */

static int refuse_follower(struct wrep_db *db) REQUIRES(db->lock)
{
	wrep_commit_log_refused(db, WREP_REFUSED_NO_LEADER);
	return wrep_delegation_ask(db);
}

/* May a copy begin? A copier takes no lock, so the write fence itself does not stop it. The delegation can come before the last
 * holder's commits are applied. */
static bool may_copy(const struct wrep_db *db) REQUIRES(db->lock)
{
	return wrep_db_may_begin(db) && !wrep_db_is_fenced(db) && !wrep_db_lags(db);
}

/* Begins a copy once only the copier's `own` opens are left. 0, WREP_AGAIN or -errno. */
static int admit_copy(struct wrep_db *db, unsigned own, struct wrep_op *op) REQUIRES(db->lock)
{
	int rc;

	if (db->opens > own && !wrep_wait_is_late(op))
		return wrep_wait_closed(op, db, own);
	if (db->opens > own && op->never_waits)
		return -EBUSY; /* no line yet: the host repeats it once it may wait */
	if (db->opens > own || db->txn.kind)
		return wrep_copy_refuse(db, "an application has the database open; copy into it "
					    "with: sqlite3 DB '.restore FILE'");
	if (!may_copy(db))
		return refuse_follower(db);
	rc = wrep_copy_begin(db);
	if (!rc)
		wrep_txn_join(db, op);
	return rc;
}

/* Does the copier also read what it overwrites, as `rsync --inplace` does? Such a reader can commit nothing. */
static bool reads_in_place(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const struct wrep_op *op = w->op;

	return op->handle && (op->handle->flags & O_ACCMODE) == O_WRONLY && op->tid &&
	       db->extra->reader && db->extra->reader_tid == op->tid &&
	       !wrep_users_lock_byte(db, op->tid, WREP_SHARED_FIRST);
}

static int admit_sqlite(struct wrep_db *db, struct wrep_op *op, bool hot, enum wrep_hold lock)
	REQUIRES(db->lock)
{
	struct wrep_txn *t = &db->txn;
	const bool begins = !t->kind;
	int rc = 0;

	if (t->kind == WREP_TXN_UNJOURNALED) {
		/* If another connection writes, the owner has released its lock. */
		const bool released = wrep_exclusive_released(db) || !op->handle->writes;

		if (t->state != WREP_TXN_WRITING || !op->handle->writes ||
		    (released && wrep_unjournaled_is_whole(db)))
			return wrep_unjournaled_yield(db, released, op);
	}
	if (!wrep_db_may_write(db))
		return refuse_follower(db);
	if (begins && !hot && wrep_links_admit_sqlite(db))
		return -EMLINK;
	if (hot && t->kind) {
		wrep_outdated_note_journal(db);
		t->is_taken_over |= !op->handle->writes;
		t->kind = WREP_TXN_JOURNALED; /* the journal's end commits the earlier writes too */
	} else if (hot) {
		rc = wrep_txn_begin(db, WREP_TXN_JOURNALED);
	} else if (!t->kind) {
		if (wrep_exclusive_must_wait(db, op->handle))
			return wrep_exclusive_wait(db, op);
		rc = wrep_txn_begin(db, WREP_TXN_UNJOURNALED);
		if (!rc)
			t->lock = lock;
	}
	if (rc)
		return rc;
	wrep_txn_join(db, op);
	op->handle->was_synced = false;
	if (wrep_opens_as(op->handle->flags, WREP_UPDATER))
		wrep_proxy_note_writer(db, op->handle);
	if (hot && !wrep_journal_author_syncs(db))
		wrep_lost_expect_commit(db, op->handle);
	if (!hot && begins)
		wrep_exclusive_begin(db);
	else if (!hot)
		wrep_exclusive_continue(db);
	return 0;
}

/* Turns a copy into SQLite's unjournaled transaction when page 1 begins a commit. Until then, pages
 * that SQLite spills without a lock look like a copy. */
static void recognize_spills(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	struct wrep_handle *handle = w->op->handle;
	struct wrep_txn *t = &db->txn;

	if (t->kind != WREP_TXN_COPY || t->state != WREP_TXN_WRITING || t->failed || !handle ||
	    !handle->writes || !wrep_writer_is_sqlite(db, w, WREP_FOR_COMMIT) ||
	    !wrep_overlay_has_magic(db))
		return;
	wrep_users_set_role(db, handle, WREP_ROLE_SQLITE, true);
	t->kind = WREP_TXN_UNJOURNALED;
	t->lock = WREP_HOLD_OPEN;
	wrep_exclusive_begin(db);
}

int wrep_writer_admit(struct wrep_db *db, const struct wrep_write *w)
{
	enum wrep_hold lock = WREP_HOLD_UNKNOWN;
	int hot, rc;

	recognize_spills(db, w);
	if (db->txn.kind == WREP_TXN_COPY) { /* there is no other writer */
		if (db->txn.state != WREP_TXN_WRITING)
			return -EIO;
		db->txn.written = true;
		wrep_txn_join(db, w->op);
		return 0;
	}
	/* The truncation is a part of the owner's transaction. */
	if (w->is_by_proxy && db->txn.state == WREP_TXN_WRITING)
		return 0;
	hot = db->txn.kind == WREP_TXN_JOURNALED ? 1 : wrep_journal_check_hot(db);
	if (hot < 0)
		return hot;
	/* A writer that began before the fence closed is refused at once, because readers here would see the overlay. */
	if (hot && !wrep_db_may_write(db)) {
		wrep_db_extra(db)->journal.announces = false;
		return refuse_follower(db);
	}
	rc = decide_role(db, w, hot, &lock);
	if (rc)
		return rc < 0 ? rc : admit_sqlite(db, w->op, hot, lock);
	rc = admit_copy(db, 1 + reads_in_place(db, w), w->op);
	db->txn.written |= !rc;
	return rc;
}

int wrep_writer_admit_open(struct wrep_db *db, int flags, struct wrep_op *op)
{
	int rc;

	/* The copier may be about to close the file: a failed copy ends only with its RELEASE. */
	if (db->txn.kind == WREP_TXN_COPY)
		return wrep_wait_is_late(op) ? -EBUSY : wrep_wait_closed(op, db, 0);
	if (!(flags & O_TRUNC))
		return 0;
	if (!may_copy(db))
		return wrep_delegation_ask(db);
	rc = admit_copy(db, 0, op);
	if (rc)
		return rc;
	rc = wrep_overlay_truncate(db->overlay, 0);
	if (rc)
		wrep_txn_drop(db, WREP_TXN_IDLE);
	return rc;
}

/* ---- a write fails ------------------------------------------------------------------------------- */

/* Drops the overlay now and queues the abort: the writer unlocks before the applier gets to it. */
static void abort_at_once(struct wrep_db *db) REQUIRES(db->lock)
{
	wrep_txn_abort(db, WREP_ABORT_REVOKING, NULL, 0);
	wrep_txn_drop(db, WREP_TXN_ABORTING);
}

bool wrep_writer_request_failed(struct wrep_db *db, const struct wrep_handle *handle)
{
	/* As after a failed commit, a part of a database must not stay: SQLite would report it as damaged. */
	if (db->txn.kind == WREP_TXN_PLAIN && db->txn.has_header && handle->writes &&
	    db->txn.state == WREP_TXN_WRITING)
		wrep_txn_abort(db, WREP_ABORT_QUIETLY, NULL, 0);
	if (db->txn.kind != WREP_TXN_UNJOURNALED || !handle->writes ||
	    db->txn.state == WREP_TXN_COMMITTING)
		return false;
	if (db->overlay)
		abort_at_once(db);
	return true;
}

int wrep_writer_failed(struct wrep_db *db, const struct wrep_write *w, int error)
{
	struct wrep_txn *t = &db->txn;

	if (error == WREP_AGAIN || error == WREP_LOCK_UNKNOWN || !wrep_txn_lacks_journal(db) ||
	    t->kind == WREP_TXN_PLAIN || !w->op->handle->writes || t->state == WREP_TXN_COMMITTING)
		return error;
	/* SQLite ignores the failure of the single byte by which it extends a file (SQLITE_FCNTL_SIZE_HINT). With a journal it
	 * rolls back, unless it can write no more. */
	if (t->kind == WREP_TXN_COPY || w->len == 1 || wrep_journal_is_hot(db)) {
		t->failed |= t->kind == WREP_TXN_COPY || !wrep_db_may_write(db);
		return error;
	}
	if (t->state != WREP_TXN_WRITING) {
		abort_at_once(db);
	} else {
		if (wrep_exclusive_is_blind(db))
			return wrep_exclusive_wait(db, w->op);
		wrep_exclusive_released(db); /* earlier lock calls do not count */
		t->failed |= wrep_overlay_holds(db->overlay, 0);
		t->since_ms = wrep_now_ms();
		wrep_txn_drop(db, WREP_TXN_UNDONE);
	}
	w->op->forget_file = true;
	return error;
}

void wrep_writer_restored(struct wrep_db *db, const struct wrep_write *w)
{
	if (!w->op->handle->writes)
		return;
	db->txn.since_ms = wrep_now_ms();
	db->txn.failed &= w->off != 0;
}
