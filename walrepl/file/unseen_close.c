/* See include/closes.h. */
#include "file/unseen_close.h"

#include "closes.h"
#include "db/permission.h"
#include "db/users.h"
#include "file/file.h"
#include "local/local.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/base_pages.h"
#include "txn/fate.h"
#include "txn/sender.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/upload.h"
#include "txn/waits.h"

bool wrep_close_must_be_unseen(struct wrep_file *f, int flags)
{
	f = wrep_file_now(f);
	/* An empty file counts, because the connection that creates a database may be closed long after. */
	return f->kind == WREP_DB && !f->db->w->config.cluster_locks &&
	       wrep_opens_as(flags, WREP_SQLITE) && !wrep_file_is_regular(f);
}

/* ---- regular files and copies -------------------------------------------------------------------- */

bool wrep_handle_still_uploads(struct wrep_file *f, const struct wrep_handle *handle)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return false;
	LOCK_SCOPE(f->db->lock);
	return wrep_has_role(handle, WREP_ROLE_UPLOADER) &&
	       (wrep_txn_is_plain(f->db) || f->db->state.plain ||
		(f->db->state.is_copy && !wrep_users_have_other_sqlite(f->db, handle)));
}

bool wrep_handle_is_broken(struct wrep_file *f, const struct wrep_handle *handle)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return false;
	LOCK_SCOPE(f->db->lock);
	return handle->is_broken;
}

bool wrep_handle_may_upload(struct wrep_file *f, const struct wrep_handle *handle, size_t len)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB ||
	    (wrep_opens_as(handle->flags, WREP_SQLITE) && len <= 65536 && len % 512 == 0))
		return false;
	LOCK_SCOPE(f->db->lock);
	return f->db->state.is_copy && f->db->files[WREP_DB] == f && !f->db->files[WREP_JOURNAL] &&
	       !wrep_has_role(handle, WREP_ROLE_SQLITE) &&
	       !wrep_users_have_other_sqlite(f->db, handle);
}

bool wrep_file_is_uploading(struct wrep_file *f)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return false;
	LOCK_SCOPE(f->db->lock);
	return f->db->files[WREP_DB] == f && wrep_users_only_write_bytes(f->db);
}

static bool completes_copy(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	struct wrep_base_header h;
	uint64_t bytes;

	if (!wrep_overlay_size(db->overlay) || wrep_copy_is_unfinished(db, UINT64_MAX))
		return false;
	if (wrep_base_header(db, true, &h) <= 0)
		return true; /* it becomes a regular file, or is refused */
	bytes = h.page_count ? (uint64_t)h.page_count * h.page_size
			     : wrep_overlay_size(db->overlay);
	return w->off + w->len >= bytes && wrep_overlay_bytes_with(db->overlay, 0, 0) >= bytes;
}

/* Is this first write of a transaction a patch of one header field? Other bytes may be part of a larger change. */
static bool is_patch(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	return w->bytes && w->off && w->len <= sizeof(uint32_t) &&
	       w->off + w->len <= WREP_DB_HEADER_BYTES && wrep_unjournaled_is_whole(db);
}

/* Notes a write of page 1 to a regular file, which may show that SQLite writes. A new database is a regular file at first if
 * SQLite extends it or spills, with no journal or visible lock. Page 1 makes it look complete, but only begins the commit. */
static void note_first_page(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	struct wrep_handle *handle = w->op->handle;
	uint32_t page_size, page_count;

	if (db->txn.kind != WREP_TXN_PLAIN || !handle || w->off || w->len < WREP_DB_HEADER_BYTES ||
	    !wrep_db_header_parse(w->bytes, &page_size, &page_count) || page_size != w->len)
		return;
	handle->counter = wrep_db_counter(w->bytes);
	if (wrep_writer_is_sqlite(db, w, WREP_FOR_FIRST_COMMIT))
		wrep_users_set_role(db, handle, WREP_ROLE_SQLITE, true);
}

/* Returns why no part of a copy over the file may be committed now, with the remedy; or NULL. */
static const char *obstacle(struct wrep_db *db) REQUIRES(db->lock)
{
	uint64_t readers[RLOG_MEMBERS_MAX];

	if (wrep_db_holds_database(db) && wrep_delegation_readers(db, readers))
		return "another node has the database open; close it there, or copy with cp";
	if (!db->w->config.replicates_files &&
	    (!wrep_overlay_size(db->overlay) || !wrep_unjournaled_is_whole(db)))
		return "part of a database needs --files=replicate; copy with cp";
	return NULL;
}

/* Must the change `w` commit at once? 1; 0: it may be SQLite's, or a FLUSH will come; -EBUSY. */
static int needs_commit(struct wrep_db *db, const struct wrep_write *w, bool is_first)
	REQUIRES(db->lock)
{
	const struct wrep_handle *handle = w->op->handle;
	const char *reason;

	if (!handle || !handle->closes_unseen || !handle->writes ||
	    db->txn.state != WREP_TXN_WRITING)
		return 0;
	if (db->txn.kind != WREP_TXN_COPY)
		return db->txn.kind == WREP_TXN_PLAIN && !wrep_has_role(handle, WREP_ROLE_SQLITE);
	if (!db->txn.failed &&
	    wrep_writer_is_sqlite(db, w, is_first ? WREP_FOR_NEW_COPY : WREP_FOR_COPY))
		return is_first && !w->bytes;
	if (db->txn.failed || completes_copy(db, w) || (is_first && is_patch(db, w)))
		return 1;
	reason = obstacle(db);
	if (reason && is_first)
		wrep_txn_drop(db, WREP_TXN_IDLE);
	if (reason)
		return wrep_writer_failed(db, w, wrep_copy_refuse(db, reason));
	wrep_upload_from_copy(db, w);
	return 1;
}

/* Is the transaction being aborted with a loss of its writes? Those to a removed regular file stay (txn/abort.c). */
static bool discards_writes(const struct wrep_db *db) REQUIRES(db->lock)
{
	const bool keeps = db->life == WREP_REMOVED && db->txn.kind == WREP_TXN_PLAIN &&
			   !db->names.has_late_writes;

	return db->txn.state == WREP_TXN_ABORTING && !keeps;
}

int wrep_unseen_change(struct wrep_db *db, const struct wrep_write *w,
		       int (*change)(struct wrep_db *db, const struct wrep_write *w))
{
	const bool is_first = !db->txn.kind;
	struct wrep_op *op = w->op;
	int rc;

	/* The request does not wait for the abort of a refused commit, which may need a page that the kernel has locked for
	 * it. */
	if (op->notes.has_written) {
		const bool is_lost = wrep_txn_reports_loss(db, w->file, op, true);

		return is_lost || discards_writes(db) || w->file->revoked ? -EIO : 0;
	}
	rc = change(db, w);
	wrep_fate_watch(db);
	if (rc)
		return rc;
	note_first_page(db, w);
	rc = needs_commit(db, w, is_first);
	if (rc != 1)
		return rc;
	rc = wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, NULL);
	if (rc != WREP_PENDING)
		return rc == -EROFS ? -EIO : rc;
	op->notes.has_written = true;
	return wrep_wait_decided(op, db);
}

void wrep_unseen_release(struct wrep_db *db, struct wrep_handle *handle)
{
	if (!handle)
		return;
	if (handle->writes && wrep_fate_is_unseen(db) && db->txn.state == WREP_TXN_WRITING)
		wrep_unjournaled_abandoned(db);
	else if (handle->writes && wrep_has_role(handle, WREP_ROLE_SQLITE) &&
		 db->txn.kind == WREP_TXN_PLAIN && db->txn.state == WREP_TXN_WRITING)
		wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, NULL);
	if (handle->closes_unseen)
		wrep_txn_abort_unsent(db, handle, NULL);
	wrep_fate_forget(db, handle);
}

/* ---- fstat --------------------------------------------------------------------------------------- */

/* May an fstat have to wait for an unjournaled transaction? SQLite asks for the size before it closes a database, and before a
 * transaction's first read, and the kernel has forgotten it at the last write. So no reader gets a dead writer's pages.
 * Nor does a second transaction begin beside an abort's drop: its write would wait for the applier with a page locked. */

static bool may_wait(const struct wrep_db *db) REQUIRES(db->lock)
{
	const bool may_end_unseen =
		!db->w->config.cluster_locks && db->txn.kind == WREP_TXN_UNJOURNALED;

	return !wrep_db_is_plain(db) && (may_end_unseen || db->sender.aborts);
}

bool wrep_stat_may_wait(struct wrep_file *f)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return false;
	LOCK_SCOPE(f->db->lock);
	if (f->revoked)
		return f->db->extra->seen != NULL;
	f->db->sender.may_keep_lock = false;
	return f->db->files[WREP_DB] == f && may_wait(f->db);
}

static bool has_no_abort(struct wrep_db *db) REQUIRES(db->lock)
{
	return !db->sender.aborts;
}

/* Makes the writer's fstat wait for the commit, unless it has a lock. Then it is not closing, and the applier may be
 * waiting for its lock on another database. An unseen connection may have a lock, so it waits only for the Raft log. */
static int wait_as_closer(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	if (!op->tid || !db->files[WREP_DB])
		return db->pending->index ? 0 : wrep_wait_change(op, NULL, 0, 1);
	if (wrep_users_lock_byte(db, op->tid, WREP_SHARED_FIRST))
		return 0;
	return wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op);
}

static int wait_for_writer(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	if (db->txn.kind == WREP_TXN_UNJOURNALED && wrep_fate_is_unseen(db)) {
		wrep_fate_note_stat(db, op->tid);
		wrep_unjournaled_look(db);
		if (wrep_unjournaled_is_ending(db) &&
		    wrep_users_process_of(db, op->tid) == db->txn.process)
			return wait_as_closer(db, op);
	}
	return db->sender.aborts ? wrep_wait_until(op, db, has_no_abort) : 0;
}

int wrep_stat_wait(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_db *db = wrep_file_now(f)->db;
	int rc;

	pthread_mutex_lock(&db->lock);
	if (wrep_file_now(f)->revoked)
		rc = wrep_file_await_rename(db, op);
	else
		rc = may_wait(db) ? wait_for_writer(db, op) : 0;
	wrep_txn_unlock(db);
	return rc;
}
