/* The main file of a database. In WAL mode a checkpoint writes here, and only content that is committed already passes. In
 * rollback mode the pages gather in the overlay, until the end of the -journal commits them (journal.c). Without a journal,
 * fsync or close commits (txn/unjournaled.c). */
#include <errno.h>
#include <string.h>
#include <unistd.h>
#include "apply/fence.h"
#include "apply/last_close.h"
#include "base/io.h"
#include "base/report.h"
#include "db/attach.h"
#include "db/held.h"
#include "db/permission.h"
#include "db/sides.h"
#include "db/table.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "file/ops.h"
#include "file/reencrypted.h"
#include "file/unseen_close.h"
#include "fresh/reader.h"
#include "pages/overlay.h"
#include "reads.h"
#include "sqlite/formats.h"
#include "txn/abort.h"
#include "txn/base_pages.h"
#include "txn/commit.h"
#include "txn/fate.h"
#include "txn/journal_guard.h"
#include "txn/lost.h"
#include "txn/missed.h"
#include "txn/outdated.h"
#include "txn/plain.h"
#include "txn/proxy.h"
#include "txn/shape.h"
#include "txn/side_files.h"
#include "txn/streaming.h"
#include "txn/super_journal.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/upload.h"
#include "txn/waits.h"
#include "whole.h"

/* ---- open -------------------------------------------------------------------------------------- */

/* Is the fence as it is going to stay? A program without a busy timeout must not meet one that the applier is about to open,
 * nor the locks of a connection that it is closing. */
static bool fence_is_settled(struct wrep_db *db) REQUIRES(db->lock)
{
	enum wrep_claim_state state;

	if (wrep_db_needs_no_fence(db) || wrep_users_lack_sqlite(db))
		return !wrep_db_lags(db) && !db->conn;
	state = wrep_delegation_state(db->w, db->id);
	return wrep_db_is_fenced(db) && state != WREP_CLAIM_GRANTED && state != WREP_CLAIM_HELD;
}

static int database_open(struct wrep_db *db) REQUIRES(db->lock)
{
	if (!wrep_reader_is_current(db) && wrep_catches_up(db->w))
		return WREP_PENDING;
	return fence_is_settled(db) && (db->opens || !wrep_last_close_is_due(db)) ? 0
										  : WREP_PENDING;
}

/* ---- write ------------------------------------------------------------------------------------- */

static int refuse_write(struct wrep_db *db, const char *what)
{
	wrep_logf(db->w, 'W', "write refused: %s database=%s", what, db->name);
	return -EPERM;
}

/* May a write be a rollback by a journal, on a node that may not write? Such a node accepts a rollback, because that restores
 * what the database file holds already. A journal that is older than the file is refused, because its pages differ. */
static bool is_rollback(const struct wrep_db *db) REQUIRES(db->lock)
{
	return !wrep_db_may_write(db) && !wrep_txn_lacks_journal(db);
}

/* Does the database file hold these bytes already? */
static bool restores(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off)
{
	uint8_t bytes[4096];

	while (len) {
		size_t part = len < sizeof bytes ? len : sizeof bytes;

		if (pread(f->fd, bytes, part, (off_t)off) != (ssize_t)part ||
		    memcmp(bytes, buf, part))
			return false;
		buf += part;
		off += part;
		len -= part;
	}
	return true;
}

/* Checks for room in the Raft log and in the file. 0 or -ENOSPC. On a nearly full disk each page does that, because
 * SQLite reports a failed write as a full disk, but a failed end of the journal only as an I/O error. */
static int look_for_room(const struct wrep_file *f, size_t len, uint64_t off) REQUIRES(f->db->lock)
{
	const struct wrep_db *db = f->db;
	const uint64_t end = (uint64_t)db->state.sum.page_count * db->state.sum.page_size;
	struct rlog_status log;
	uint64_t bytes;

	if (!wrep_space_is_short(db->w, len))
		return 0;
	bytes = wrep_overlay_bytes_with(db->overlay, len, off);
	rlog_status(db->w->log, &log);
	/* The Raft log may not know yet that there is space again. */
	if (log.log_room < bytes && bytes > wrep_overlay_bytes_with(db->overlay, 0, 0) &&
	    wrep_ask_room(f->fd, bytes + WREP_LOG_NEEDS))
		return -ENOSPC;
	/* Padding behind the last page is a hole. */
	if (off + len > end && wrep_ask_room(f->fd, off + len - end + WREP_LOG_NEEDS))
		return -ENOSPC;
	return wrep_ask_to_grow(f->fd, off + len, WREP_LOG_NEEDS);
}

/* Writes into the overlay, unless the transaction becomes too large or lacks room. A rollback's
 * writes always pass: they restore pages that may not even have been written yet. */
static int write_overlay(struct wrep_db *db, struct wrep_file *f, const void *buf, size_t len,
			 uint64_t off) REQUIRES(db->lock)
{
	bool again = wrep_overlay_holds(db->overlay, off);
	int rc;

	if (wrep_overlay_bytes_with(db->overlay, len, off) > db->w->config.max_transaction_bytes &&
	    !restores(f, buf, len, off)) {
		wrep_streaming_stop(db);
		return wrep_refuse_large(db);
	}
	rc = wrep_space_asked(db->w, look_for_room(f, len, off));
	if (rc && !restores(f, buf, len, off))
		return rc;
	if ((!db->txn.differs || db->extra->journal.announces) && !restores(f, buf, len, off))
		wrep_txn_differs(db);
	rc = wrep_space_asked(db->w, wrep_overlay_write(db->overlay, f->fd, buf, len, off));
	if (!rc && !again)
		wrep_streaming_wrote_overlay(db, len, off);
	return rc;
}

/* Are these zeros beyond the end of the file? SQLite extends a file with them before it copies pages there
 * (SQLITE_FCNTL_SIZE_HINT), and to a multiple of SQLITE_FCNTL_CHUNK_SIZE. Outside a transaction that changes only the size: any
 * page of the database beyond the end of the file is in the -wal. No other node learns of it, and the next truncation may
 * remove the zeros. */
static bool only_grows(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off)
	REQUIRES(f->db->lock)
{
	struct stat st;

	return f->db->state.sum.page_count && buf[0] == 0 && memcmp(buf, buf + 1, len - 1) == 0 &&
	       fstat(f->fd, &st) == 0 && off >= (uint64_t)st.st_size;
}

/* Does a checkpoint copy committed pages? A rollback may write the same pages, but it has opened its -journal. So only a known
 * -journal counts, and the directory is not searched for one at each page. */
static bool is_checkpoint(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	return db->local.wal_mode && !db->overlay &&
	       !(db->files[WREP_JOURNAL] && wrep_journal_is_hot(db)) &&
	       wrep_wal_check_checkpoint(db, w->bytes, w->len, w->off) == 0;
}

/* Admits a write of a transaction, and puts it into the overlay. Returns as wrep_writer_admit(). wrep_txn_unlock() follows. */
static int write_uncommitted(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	int rc = wrep_writer_admit(db, w);

	/* The commit checks the format too, but a writer without a journal may not wait for it. */
	if (!rc && !w->off && w->len >= WREP_DB_HEADER_BYTES && db->txn.kind != WREP_TXN_COPY)
		rc = wrep_admit_format(db, w->bytes);
	if (!rc && wrep_outdated_refuses_write(db, w->bytes, w->len, w->off))
		rc = -EIO;
	if (!rc) {
		wrep_fate_note_write(db, w->bytes, w->len, w->off);
		rc = write_overlay(db, w->file, w->bytes, w->len, w->off);
	}
	if (!rc)
		wrep_outdated_note_write(db, w->off + w->len);
	return rc < 0 ? wrep_writer_failed(db, w, rc) : rc;
}

static int database_write(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	struct wrep_file *f = w->file;
	bool outside, wal;
	int rc;

	if (wrep_file_is_unlinked(f) || f->lost) {
		/* The applier may not have dropped the writer's pages yet. */
		w->op->forget_file = true;
		return -EIO;
	}
	if (!w->off)
		wrep_users_note_header(db);
	if (wrep_file_rollback_pending(db))
		return wrep_file_write_later(db, w->op);
	if (wrep_journal_admit_page(db, w->op))
		return -EPERM;
	if (db->txn.state == WREP_TXN_UNDONE && restores(f, w->bytes, w->len, w->off)) {
		wrep_writer_restored(db, w);
		return 0;
	}
	if (is_checkpoint(db, w)) {
		db->sync.unsynced = true;
		return wrep_held_checkpoint(db, f->fd, w->bytes, w->len, w->off);
	}
	outside = !db->overlay && !wrep_journal_is_hot(db);
	wal = outside && db->local.wal_mode;
	if (outside && only_grows(f, w->bytes, w->len, w->off) &&
	    !wrep_upload_may_continue(db, w)) {
		db->sync.unsynced = true;
		return rlog_write_all(f->fd, w->bytes, w->len, w->off);
	}
	rc = wal ? wrep_missed_check_checkpoint(db,
						&(struct wrep_wal_write){w->bytes, w->len, w->off},
						w->op)
		 : 0;
	if (rc)
		return rc;
	if (wal && wrep_wal_has_frames(db)) {
		rc = wrep_reencrypted_write(db, w);
		return rc == -EPERM ? refuse_write(db, "content that no transaction has committed")
				    : rc;
	}
	/* Without a journal, page 1 may begin a commit that has the same bytes as another node's (txn/outdated.h). */
	if (is_rollback(db) && (w->off || !outside || w->op->handle->refused) &&
	    restores(f, w->bytes, w->len, w->off))
		return db->overlay
			       ? wrep_overlay_write(db->overlay, f->fd, w->bytes, w->len, w->off)
			       : 0;
	return write_uncommitted(db, w);
}

static int database_refuse_bytes(struct wrep_db *db, const struct wrep_write *w, int error)
	REQUIRES(db->lock)
{
	if (!wrep_file_is_unlinked(w->file))
		return wrep_writer_failed(db, w, error);
	w->op->forget_file = true;
	return error;
}

/* ---- truncate ---------------------------------------------------------------------------------- */

/* Truncates the overlay, and commits that if no later request will. Returns as wrep_writer_admit(), or WREP_PENDING. */
static int truncate_uncommitted(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const bool begins = !db->txn.kind;
	int rc = wrep_writer_admit(db, w);

	if (!rc) {
		if (wrep_overlay_size(db->overlay) != w->off)
			wrep_txn_differs(db);
		rc = wrep_overlay_truncate(db->overlay, w->off);
		if (rc && !w->op->handle)
			wrep_txn_drop(db, WREP_TXN_IDLE);
	}
	if (!w->op->handle)
		return rc ? rc : wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, w->op);
	/* SQLite cuts off the pages that its commit has freed, and no fsync follows. */
	if (!rc && begins && w->off && db->txn.kind == WREP_TXN_UNJOURNALED &&
	    wrep_unjournaled_is_whole(db))
		return wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, w->op);
	return rc < 0 ? wrep_writer_failed(db, w, rc) : rc;
}

/* Answers a truncation to the same size: 0; -EROFS: the node may not write, or the size may be old. SQLite learns at commit. */
static int keep_size(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const struct wrep_handle *handle = w->op->handle;
	const bool may_be_regular = wrep_delegating(db->w) && !w->off && !db->capture;

	if (handle && (wrep_has_role(handle, WREP_ROLE_SQLITE) || !may_be_regular))
		return 0;
	if (may_be_regular && (wrep_db_lags(db) || wrep_plain_size_is_doubtful(db)))
		return wrep_delegation_ask(db);
	return wrep_db_may_begin(db) ? 0 : wrep_delegation_ask(db);
}

/* Does SQLite cut off only what its commit has left behind the last page (apply/install.c)? That must succeed without the right
 * to write, because the transaction has committed. If newer commits wait, only the header tells where this one ended. */
static bool cuts_padding(const struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	uint32_t page_size = db->state.sum.page_size;
	uint32_t page_count = db->state.sum.page_count;
	uint8_t head[WREP_DB_HEADER_BYTES];

	if (!(w->is_by_proxy || wrep_has_role(w->op->handle, WREP_ROLE_SQLITE)) ||
	    db->local.wal_mode)
		return false;
	if (!wrep_db_is_current(db) && (rlog_read_exact(w->file->fd, head, sizeof head, 0) ||
					!wrep_db_header_parse(head, &page_size, &page_count)))
		return false;
	return page_count && w->off >= (uint64_t)page_count * page_size;
}

/* Changes the size on this node only. */
static int resize_locally(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	db->sync.unsynced = true;
	return ftruncate(w->file->fd, (off_t)w->off) < 0 ? -errno : 0;
}

static int truncate_locked(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const bool written = db->overlay || wrep_journal_is_hot(db), opened = w->op->handle;
	const uint64_t size = w->off;
	struct wrep_file *f = w->file;
	struct stat st;

	if (wrep_file_is_unlinked(f))
		return -EIO;
	if (wrep_file_rollback_pending(db))
		return wrep_file_write_later(db, w->op);
	if (!w->is_by_proxy && wrep_journal_admit_page(db, w->op))
		return -EPERM;
	if (fstat(f->fd, &st) < 0)
		return opened ? wrep_writer_failed(db, w, -errno) : -errno;
	if (!written && (uint64_t)st.st_size == size)
		return keep_size(db, w);
	if (!written && !wrep_upload_may_continue(db, w) &&
	    (size > (uint64_t)st.st_size
		     ? opened && db->state.sum.page_count /* as only_grows() */
		     : db->local.wal_mode && wrep_wal_is_checkpoint_size(db, size)))
		return resize_locally(db, w);
	/* The applier sets the size of a file that lags. */
	if (!written && size < (uint64_t)st.st_size && cuts_padding(db, w))
		return wrep_db_is_current(db) ? resize_locally(db, w) : 0;
	if (!written && db->local.wal_mode && wrep_wal_has_frames(db))
		return refuse_write(db, "a truncation outside of a transaction");
	if (opened && is_rollback(db) && (uint64_t)st.st_size == size)
		return db->overlay ? wrep_overlay_truncate(db->overlay, size) : 0;
	if (!opened && db->opens && !wrep_wait_is_late(w->op))
		return wrep_wait_closed(w->op, db, 0);
	if (!opened && (written || db->opens))
		return -EBUSY; /* truncate(2), beside a writer */
	return truncate_uncommitted(db, w);
}

/* Does a proxy truncate for SQLite? Outside a transaction, SQLite cuts off no page that the header counts. */
static bool is_proxys_cut(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	struct wrep_base_header h;

	if (!w->op->handle || db->opens < 2 || !wrep_proxy_acts(db, w->op))
		return false;
	if (db->overlay)
		return db->txn.kind == WREP_TXN_JOURNALED || db->txn.lock == WREP_HOLD_OPEN;
	return wrep_base_header(db, false, &h) > 0 && h.page_count &&
	       w->off >= (uint64_t)h.page_count * h.page_size;
}

static int database_truncate(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	struct wrep_write cut = *w;

	cut.is_by_proxy = !wrep_file_is_unlinked(w->file) && is_proxys_cut(db, w);
	return wrep_unseen_change(db, &cut, truncate_locked);
}

/* ---- close and fsync --------------------------------------------------------------------------- */

static int database_flush(struct wrep_db *db, struct wrep_file *f, struct wrep_op *op)
	REQUIRES(db->lock)
{
	int rc;

	if (db->opens == 1 && !wrep_file_is_unlinked(f))
		wrep_delegation_closing(db->w, db->id);
	if (wrep_handle_may_write(op->handle) && wrep_txn_reports_loss(db, f, op, false))
		return -EIO;
	rc = !wrep_file_is_unlinked(f) || op->handle->writes ? wrep_unjournaled_flush(db, op) : 0;
	if (!rc)
		return wrep_txn_abort_unsent(db, op->handle, op);
	wrep_txn_abort_unsent(db, op->handle, NULL);
	return rc;
}

/* Answers an fsync by the writer's process through another handle, beside a transaction without a journal. That fsync need not
 * come between two transactions, so it commits nothing itself. It succeeds only if the writer has released its lock. */
static int sync_beside_writer(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	wrep_unjournaled_look(db);
	if (db->pending)
		return wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, op);
	if (!db->txn.kind)
		return 0;
	wrep_fate_note_refusal(db);
	wrep_logf(db->w, 'W',
		  "fsync refused: without a journal, only an fsync of the descriptor that has "
		  "written commits database=%s",
		  db->name);
	return -EIO;
}

static int database_sync(struct wrep_db *db, struct wrep_file *f, struct wrep_op *op)
	REQUIRES(db->lock)
{
	if (op->handle->writes && db->txn.kind == WREP_TXN_JOURNALED) {
		const int rc = wrep_journal_admit_sync(db, op);

		if (rc)
			return rc;
		wrep_lost_expect_commit(db, op->handle);
		return wrep_super_sync(db, op);
	}
	/* Any handle of the file commits a copy. */
	if (op->handle->writes || (db->txn.kind == WREP_TXN_COPY && !wrep_file_is_unlinked(f)))
		return wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, op);
	if (db->txn.kind == WREP_TXN_UNJOURNALED && !wrep_file_is_unlinked(f) && op->tid &&
	    wrep_users_process_of(db, op->tid) == db->txn.process)
		return sync_beside_writer(db, op);
	return 0;
}

static void database_release(struct wrep_db *db) REQUIRES(db->lock)
{
	if (db->conn || db->apply.last_closing)
		wrep_sides_inherit(db);
	if (wrep_db_is_fenced(db) || !wrep_db_may_begin(db))
		wrep_fence_idle(db);
}

const struct wrep_content_ops wrep_database_ops = {
	.open = database_open,
	.write = database_write,
	.truncate = database_truncate,
	.refuse_bytes = database_refuse_bytes,
	.flush = database_flush,
	.sync = database_sync,
	.release = database_release,
};
