/* An application changes the content of a file: write, truncate and fallocate. file.h says what that means for each kind. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "apply/fence.h"
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "db/db.h"
#include "db/files.h"
#include "db/permission.h"
#include "db/shm.h"
#include "db/table.h"
#include "db/users.h"
#include "file/file.h"
#include "file/unseen_close.h"
#include "local/local.h"
#include "local/undecided.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "snapshot/snapshotter.h"
#include "sqlite/formats.h"
#include "txn/commit.h"
#include "txn/exclusive.h"
#include "txn/fate.h"
#include "txn/journal_guard.h"
#include "txn/outdated.h"
#include "txn/plain.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/streaming.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"
#include "txn/writer.h"

/* ---- a database ------------------------------------------------------------------------------------ */

/* Is that what the database file holds there? */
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

#define LOG_NEEDS (4u << 20) /* to go on, so that it can be cut */

/* Applications leave more than the daemon does: else the log would stand still for what is not even committed. 0 or -ENOSPC. */
static int ask_to_grow(const struct wrep_file *f, size_t len, uint64_t off)
{
	return wrep_space_is_short(f->db->w, len) ? wrep_ask_to_grow(f->fd, off + len, LOG_NEEDS)
						  : 0;
}

/* A commit needs room in the log, and then in the file. Where little is left that is looked for with each page: a write that
 * fails tells the application that the disk is full, the end of the journal, which commits, only that there was an error. 0
 * or -ENOSPC. */
static int look_for_room(const struct wrep_file *f, size_t len, uint64_t off) REQUIRES(f->db->lock)
{
	const struct wrep_db *db = f->db;
	struct rlog_status log;
	uint64_t bytes;

	if (!wrep_space_is_short(db->w, len))
		return 0;
	bytes = wrep_overlay_bytes_with(db->overlay, len, off);
	rlog_status(db->w->log, &log);
	/* (It may not know yet that there is space again.) */
	if (log.log_room < bytes && bytes > wrep_overlay_bytes_with(db->overlay, 0, 0) &&
	    wrep_ask_room(f->fd, bytes + LOG_NEEDS))
		return -ENOSPC;
	return wrep_ask_to_grow(f->fd, off + len, LOG_NEEDS);
}

/* A write into the overlay, unless the transaction becomes too large by it. Its rollback must always
 * come through: it brings pages back that may not even have been written yet. */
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

	return f->db->state.sum.page_count && fstat(f->fd, &st) == 0 &&
	       off >= (uint64_t)st.st_size && buf[0] == 0 && memcmp(buf, buf + 1, len - 1) == 0;
}

/* Content of a transaction that is not committed yet. As wrep_writer_admit(). wrep_txn_unlock() is to follow. */
static int write_uncommitted(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	int rc = wrep_writer_admit(db, w);

	if (!rc && wrep_outdated_refuses_write(db, w->bytes, w->len, w->off))
		rc = -EIO;
	if (!rc) {
		wrep_fate_note_write(db, w->bytes, w->len, w->off);
		rc = write_overlay(db, w->file, w->bytes, w->len, w->off);
	}
	return rc < 0 ? wrep_writer_failed(db, w, rc) : rc;
}

/* As write_uncommitted(), of any content. */
static int write_locked(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock);

static int write_locked(struct wrep_db *db, const struct wrep_write *w)
{
	struct wrep_file *f = w->file;
	bool outside, wal;

	if (wrep_file_is_unlinked(f)) {
		w->op->forget_file =
			true; /* the applier may not have dropped the writer's pages yet */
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
	outside = !db->overlay && !wrep_journal_is_hot(db);
	wal = outside && db->local.wal_mode;
	if ((outside && only_grows(f, w->bytes, w->len, w->off)) ||
	    (wal && wrep_wal_check_checkpoint(db, w->bytes, w->len, w->off) == 0)) {
		db->sync.unsynced = true;
		return rlog_write_all(f->fd, w->bytes, w->len, w->off);
	}
	if (wal && wrep_wal_has_frames(db))
		return wrep_file_refuse_write(db, "content that no transaction has committed");
	/* Without a journal, page 1 may begin a commit that has the same bytes as another node's (txn/outdated.h). */
	if (wrep_file_is_rollback(db) && (w->off || !outside || w->op->handle->refused) &&
	    restores(f, w->bytes, w->len, w->off))
		return db->overlay
			       ? wrep_overlay_write(db->overlay, f->fd, w->bytes, w->len, w->off)
			       : 0;
	return write_uncommitted(db, w);
}

static int write_database(const struct wrep_write *w)
{
	struct wrep_db *db = w->file->db;
	bool plain;
	int rc;

	pthread_mutex_lock(&db->lock);
	plain = wrep_plain_takes(w->file, w->bytes, w->len, w->off, wrep_plain_suspect(w->op));
	rc = wrep_unseen_change(db, w, plain ? wrep_plain_write : write_locked);
	wrep_txn_unlock(db);
	return rc;
}

/* Makes a write or truncation of a database file, if necessary again with the writer's lock known. */
static int change_database(int (*change)(const struct wrep_write *w), struct wrep_write *w)
{
	const int rc = change(w);

	if (rc != WREP_LOCK_UNKNOWN)
		return rc;
	wrep_writer_find_lock(w->file->db, w);
	return change(w);
}

/* ---- a -wal ---------------------------------------------------------------------------------------- */

/* May this be written? 0; WREP_PENDING: when the manifest needs the -wal no more; -errno. db->lock held. */
static int admit_to_wal(struct wrep_file *f, const uint8_t *buf, size_t len, uint64_t off)
	REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	int rc = wrep_commit_error_of_rest(db, off);

	if (rc)
		return rc;
	/* The fence keeps applications out; one that lost its lock is refused here. */
	if (wrep_wal_starts_over(f, buf, len, off)) {
		if (!wrep_wal_may_go(db))
			return -EIO;
		if (db->sync.wal_hold == WREP_WAL_HELD)
			return WREP_PENDING;
	}
	if (wrep_db_is_fenced(db)) {
		wrep_commit_log_refused(db, WREP_REFUSED_NO_LEADER);
		return -EIO;
	}
	if (wrep_capture_uncommitted(db->capture, len, off) > db->w->config.max_transaction_bytes) {
		rc = wrep_refuse_large(db);
		wrep_streaming_stop(db);
	}
	return rc;
}

/* Has the writer of the -wal's last committed transaction yet to publish it? The writer holds the WAL write lock until then, so
 * what is written to the -wal meanwhile belongs to that transaction. Without a wal-index (locking_mode=EXCLUSIVE) the answer is
 * no. The same goes for an old wal-index: a new transaction would pass for the last one, and be acknowledged without a
 * majority. */
static bool is_unpublished(struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_file *shm = wrep_db_file(db, WREP_SHM);
	struct wrep_wal_position at;
	struct wrep_wal_index_head head;
	bool is = shm && wrep_wal_content_position(db->capture, &at) == 0 &&
		  wrep_shm_read_head(shm, &head) &&
		  wrep_wal_index_lags(&head, at.frame_count, at.salt);

	wrep_file_unref(shm);
	return is;
}

/* A write to the -wal has failed. It may be padding behind a commit frame that was committed. SQLite then never
 * publishes that transaction, and the next writer would overwrite it, so the next reader has to recover the wal-index. */
static void recover_after_failure(struct wrep_db *db, struct wrep_file *wal) REQUIRES(db->lock)
{
	if (!wrep_file_is_unlinked(wal) && db->capture && !wrep_db_is_fenced(db) && !db->pending &&
	    is_unpublished(db))
		wrep_shm_spoil(db->files[WREP_SHM]);
}

/* A write that was admitted. 0, WREP_PENDING, -errno; `*unfit`: it failed, and cannot be taken back. db->lock held;
 * wrep_txn_unlock() is to follow. */
static int capture_wal(struct wrep_db *db, const struct wrep_write *w, bool *unfit)
	REQUIRES(db->lock)
{
	struct wrep_file *f = w->file;
	const struct wrep_wal_txn *txn;
	int rc = wrep_wal_judge(db, w->bytes, w->len, w->off, &txn);

	w->op->spoiled = wrep_capture_spoiled(db->capture);
	if (rc == 1 && txn->repeats && is_unpublished(db)) {
		rc = wrep_space_asked(db->w, wrep_capture_committed(db->capture));
		if (rc == -ENOSPC)
			wrep_capture_refused(db->capture);
	} else if (rc == 1) {
		rc = wrep_commit_wal(db, txn, w->op);
	} else if (rc == 0) {
		rc = ask_to_grow(f, w->len, w->off);
		if (!rc)
			rc = rlog_write_all(f->fd, w->bytes, w->len, w->off);
		if (wrep_space_asked(db->w, rc)) {
			*unfit = wrep_capture_write_failed(db->capture, w->off) < 0;
			return rc;
		}
		wrep_streaming_wrote_wal(db);
		w->op->longer = wrep_wal_lengthen(f, w->off + w->len);
	}
	return rc;
}

static int write_wal(const struct wrep_write *w)
{
	struct wrep_file *f = w->file;
	struct wrep_db *db = f->db;
	bool put_off = false, unfit = false;
	int rc;

	pthread_mutex_lock(&db->lock);
	if (wrep_file_is_unlinked(f)) {
		rc = -EIO;
	} else if (db->txn.kind == WREP_TXN_UNJOURNALED) {
		/* It has just left a journal mode in which nothing was committed yet. */
		rc = wrep_file_rollback_pending(db)
			     ? wrep_file_write_later(db, w->op)
			     : wrep_unjournaled_yield(db, wrep_exclusive_released(db), w->op);
	} else {
		rc = admit_to_wal(f, w->bytes, w->len, w->off);
		put_off = rc == WREP_PENDING;
		if (!rc)
			rc = capture_wal(db, w, &unfit);
		if (rc < 0)
			recover_after_failure(db, f);
	}
	wrep_txn_unlock(db);
	if (put_off)
		return wrep_snapshotter_free_wal(db, w->op);
	if (unfit)
		wrep_fatalf(
			db->w,
			"cannot roll back a failed write to the -wal database=%s; repair the disk "
			"and mount again",
			db->name);
	return rc;
}

/* ---- a -journal ------------------------------------------------------------------------------------ */

static int write_journal(const struct wrep_write *w)
{
	struct wrep *replica = w->file->db->w; /* the file may go when `op` is done */
	int rc = ask_to_grow(w->file, w->len, w->off);

	if (!rc)
		rc = wrep_journal_write(w->file, w->bytes, w->len, w->off, w->op);
	return wrep_space_asked(replica, rc);
}

/* ---- a local file ----------------------------------------------------------------------------------- */

static int write_local(const struct wrep_write *w)
{
	enum wrep_decision is = wrep_undecided_judge(w->file, w->bytes, w->len, w->off, w->op);
	int rc;

	w->op->notes.is_plain = is == WREP_IS_PLAIN; /* to look for locks once is enough */
	switch (is) {
	case WREP_DECIDED:
		rc = wrep_local_write(w->file, w->bytes, w->len, w->off);
		return rc == -EAGAIN ? wrep_file_write(w->file, w->bytes, w->len, w->off, w->op)
				     : rc;
	case WREP_IS_REFUSED:
		return -EPERM;
	case WREP_IS_PLAIN:
	case WREP_IS_COPY:
	case WREP_IS_DATABASE:
		return wrep_become(w->file, is == WREP_IS_COPY ? O_WRONLY : O_RDWR, w->op);
	case WREP_IS_ORDINARY:
		break;
	}
	rc = wrep_local_write_first(w->file, w->bytes, w->len, w->off);
	if (rc == -EAGAIN)
		return wrep_file_write(w->file, w->bytes, w->len, w->off, w->op);
	if (wrep_local_is_reserved(w->file))
		wrep_reserved_settle_later(w->file->w);
	return rc;
}

int wrep_file_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
		    struct wrep_op *op)
{
	struct wrep_write w = {.bytes = buf, .len = len, .off = off, .op = op};
	int rc;

	w.file = f = wrep_file_now(f);
	if (f->kind == WREP_SHM)
		return -EIO;
	if (!len)
		return 0;
	rc = wrep_stale_admit_change(f, op);
	if (rc)
		return rc == WREP_AGAIN || rc == -EROFS ? rc : wrep_file_refuse_bytes(f, len, rc, op);
	if (f->kind == WREP_DB)
		return change_database(write_database, &w);
	if (f->kind == WREP_WAL)
		return write_wal(&w);
	if (f->kind == WREP_JOURNAL)
		return write_journal(&w);
	assert(f->kind == WREP_LOCAL);
	return write_local(&w);
}

int wrep_file_refuse_bytes(struct wrep_file *f, size_t len, int error, struct wrep_op *op)
{
	struct wrep_db *db;

	f = wrep_file_now(f);
	if (f->kind == WREP_LOCAL)
		wrep_local_write_failed(f);
	if (f->kind != WREP_DB && f->kind != WREP_WAL)
		return error;
	db = f->db;
	pthread_mutex_lock(&db->lock);
	if (f->kind == WREP_WAL)
		recover_after_failure(db, f);
	else if (db->files[WREP_DB] != f && !wrep_db_is_plain(db))
		op->forget_file = true;
	else
		error = wrep_writer_failed(db,
					   &(struct wrep_write){.file = f, .len = len, .op = op},
					   error);
	wrep_txn_unlock(db);
	return error;
}

bool wrep_file_refuse_request(struct wrep_file *f, struct wrep_handle *handle)
{
	bool forgets;

	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return false;
	pthread_mutex_lock(&f->db->lock);
	forgets = wrep_file_is_unlinked(f) ? handle->is_sqlite
					   : wrep_writer_request_failed(f->db, handle);
	wrep_txn_unlock(f->db);
	return forgets;
}

/* ---- truncate ---------------------------------------------------------------------------------- */

/* Does the database fit into a file that is cut to `size`? A checkpoint gives the file the size that the database
 * had at its last frame, or more: SQLite rounds it up with SQLITE_FCNTL_CHUNK_SIZE. Another transaction may have
 * come since, and elsewhere the files lag what the log says; but what lies beyond the end of any transaction in
 * this generation of the -wal, and is of the database now, came with a later one, so it is in there, too.
 * db->lock held. */
static bool is_checkpoint_size(struct wrep_db *db, uint64_t size) REQUIRES(db->lock)
{
	uint64_t whole = db->state.sum.page_size ? size / db->state.sum.page_size : 0;
	uint32_t pages = whole < UINT32_MAX ? (uint32_t)whole : UINT32_MAX;

	if (!pages)
		return false;
	return (wrep_db_is_current(db) && pages >= db->state.sum.page_count) ||
	       (wrep_wal_capture(db) &&
		(wrep_wal_content_fits(db->capture, pages) ||
		 (wrep_wal_look_again(db) && wrep_wal_content_fits(db->capture, pages))));
}

/* A cut that is of no transaction yet. As wrep_writer_admit(). wrep_txn_unlock() is to follow. */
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

/* The file has that size already, unless another node has written it. SQLite learns of that when it commits. */
static int keep_size(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const struct wrep_handle *handle = w->op->handle;
	const bool may_be_regular = wrep_delegating(db->w) && !w->off && !db->capture;

	if (handle && (handle->is_sqlite || !may_be_regular))
		return 0;
	if (may_be_regular && (wrep_db_lags(db) || wrep_plain_size_is_doubtful(db)))
		return wrep_delegation_ask(db);
	return wrep_db_may_begin(db) ? 0 : wrep_delegation_ask(db);
}

/* As truncate_uncommitted(), of any kind. */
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
	if (wrep_journal_admit_page(db, w->op))
		return -EPERM;
	if (fstat(f->fd, &st) < 0)
		return opened ? wrep_writer_failed(db, w, -errno) : -errno;
	if (!written && (uint64_t)st.st_size == size)
		return keep_size(db, w);
	if (!written &&
	    (size > (uint64_t)st.st_size ? opened && db->state.sum.page_count /* as only_grows() */
					 : db->local.wal_mode && is_checkpoint_size(db, size))) {
		db->sync.unsynced = true;
		return ftruncate(f->fd, (off_t)size) < 0 ? -errno : 0;
	}
	if (!written && db->local.wal_mode && wrep_wal_has_frames(db))
		return wrep_file_refuse_write(db, "a truncation outside of a transaction");
	if (opened && wrep_file_is_rollback(db) && (uint64_t)st.st_size == size)
		return db->overlay ? wrep_overlay_truncate(db->overlay, size) : 0;
	if (!opened && db->opens && !wrep_wait_is_late(w->op))
		return wrep_wait_closed(w->op, db, 0);
	if (!opened && (written || db->opens))
		return -EBUSY; /* truncate(2), beside a writer */
	return truncate_uncommitted(db, w);
}

static int truncate_database(const struct wrep_write *w)
{
	struct wrep_op *op = w->op;
	const bool by_name = !op->handle; /* then it is a transaction of its own */
	struct wrep_db *db = w->file->db;
	bool plain;
	int rc;

	if (by_name)
		wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	plain = wrep_plain_takes(w->file, NULL, w->off, 0, wrep_plain_suspect(op));
	rc = wrep_unseen_change(db, w, plain ? wrep_plain_truncate : truncate_locked);
	if (plain && by_name && !rc && db->txn.kind == WREP_TXN_PLAIN)
		rc = wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op);
	wrep_txn_unlock(db);
	return rc;
}

static int truncate_wal(struct wrep_file *f, uint64_t size, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	bool put_off = false;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	if (wrep_file_is_unlinked(f) || wrep_db_is_fenced(db)) {
		rc = -EIO;
	} else if (wrep_wal_is_cut(db, size)) {
		rc = wrep_wal_may_go(db) ? 0 : -EIO;
		put_off = !rc && db->sync.wal_hold == WREP_WAL_HELD;
	}
	if (!rc && !put_off)
		rc = wrep_capture_truncate(db->capture, size);
	if (!rc && !put_off && ftruncate(f->fd, (off_t)size) < 0) {
		rc = -errno;
		wrep_capture_forget(db->capture);
	}
	wrep_txn_unlock(db);
	return put_off ? wrep_snapshotter_free_wal(db, op) : rc;
}

static int truncate_journal(struct wrep_file *f, uint64_t size, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	if (wrep_file_is_unlinked(f) || f->lost)
		rc = -EIO; /* as wrep_file_write(): it may be a commit */
	else if (size < WREP_JOURNAL_MAGIC_BYTES)
		rc = wrep_journal_end(db,
				      &(struct wrep_commit){.trigger = WREP_TRIGGER_TRUNCATE,
							    .journal.size = size},
				      op);
	if (!rc && ftruncate(f->fd, (off_t)size) < 0)
		rc = -errno;
	wrep_txn_unlock(db);
	return rc;
}

/* The database is held. */
static int truncate_file(struct wrep_file *f, uint64_t size, struct wrep_op *op)
{
	if (f->kind == WREP_DB)
		return change_database(truncate_database,
				       &(struct wrep_write){.file = f, .off = size, .op = op});
	if (f->kind == WREP_WAL)
		return truncate_wal(f, size, op);
	if (f->kind == WREP_JOURNAL)
		return truncate_journal(f, size, op);
	assert(f->kind == WREP_SHM);
	return ftruncate(f->fd, (off_t)size) < 0 ? -errno : 0;
}

static int truncate_local(struct wrep_file *f, uint64_t size, struct wrep_op *op)
{
	enum wrep_decision is = size ? wrep_undecided_judge(f, NULL, 0, size, op) : WREP_DECIDED;
	int rc;

	if (is == WREP_IS_DATABASE || is == WREP_IS_PLAIN)
		return wrep_become(f, O_RDWR, op);
	if (is == WREP_IS_REFUSED)
		return -EPERM;
	rc = wrep_local_truncate(f, size);
	return rc == -EAGAIN ? wrep_file_truncate(f, size, op) : rc;
}

int wrep_file_truncate(struct wrep_file *f, uint64_t size, struct wrep_op *op)
{
	struct wrep_db *db;
	int rc;

	f = wrep_file_now(f);
	db = f->db;
	if (f->kind == WREP_LOCAL)
		return truncate_local(f, size, op);
	rc = op->handle ? 0 : wrep_file_check_name(f, true, op);
	if (!rc && f->kind == WREP_DB)
		rc = wrep_stale_admit_change(f, op);
	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	if (!op->handle && f->kind == WREP_DB && wrep_file_is_unlinked(f) &&
	    !wrep_file_lingers(f, true))
		rc = -ESTALE; /* the kernel looks the name up again */
	else
		rc = wrep_db_pin(db, false);
	if (!rc)
		wrep_db_ref(db); /* `f` may go when `op` is done */
	pthread_mutex_unlock(&db->lock);
	if (rc)
		return wrep_file_cannot_open(db, rc);
	rc = f->fd < 0 ? -ESTALE : truncate_file(f, size, op);
	wrep_file_unpin_db(db);
	wrep_db_unref(db);
	return rc;
}

/* ---- fallocate --------------------------------------------------------------------------------- */

/* A regular file grows as by ftruncate, but never shrinks: only the holder of its delegation knows its size. A local file
 * gets real blocks. Databases and side files refuse, and the C library then writes zeros, which the usual rules judge.
 */

static int allocate_local(struct wrep_file *f, uint64_t end, bool keeps_size, struct wrep_op *op)
{
	int rc;

	switch (keeps_size ? WREP_DECIDED : wrep_undecided_judge(f, NULL, 0, end, op)) {
	case WREP_IS_PLAIN:
		return wrep_become(f, O_RDWR, op);
	case WREP_IS_REFUSED:
		return -EPERM;
	case WREP_IS_COPY:
	case WREP_IS_DATABASE:
		return -EOPNOTSUPP;
	case WREP_DECIDED:
	case WREP_IS_ORDINARY:
		break;
	}
	rc = wrep_local_allocate(f, end, keeps_size);
	return rc == -EAGAIN ? wrep_file_allocate(f, end, keeps_size, op) : rc;
}

static int allocate_regular(struct wrep_db *db, const struct wrep_write *w, bool keeps_size)
	REQUIRES(db->lock)
{
	int rc;

	if (!wrep_plain_takes(w->file, NULL, w->off, 0, wrep_plain_suspect(w->op)))
		return -EOPNOTSUPP;
	if (w->off > db->w->config.max_file_bytes)
		return -EFBIG;
	rc = wrep_ask_to_grow(w->file->fd, w->off, 0);
	return rc || keeps_size ? rc : wrep_unseen_change(db, w, wrep_plain_truncate);
}

int wrep_file_allocate(struct wrep_file *f, uint64_t end, bool keeps_size, struct wrep_op *op)
{
	struct wrep_file *now = wrep_file_now(f);
	const struct wrep_write w = {.file = now, .off = end, .op = op, .only_grows = true};
	struct wrep_db *db = now->db;
	int rc;

	if (now->kind == WREP_LOCAL && wrep_file_is_ordinary(now))
		return allocate_local(now, end, keeps_size, op);
	if (now->kind != WREP_DB)
		return -EOPNOTSUPP;
	rc = wrep_stale_admit_change(now, op);
	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	rc = allocate_regular(db, &w, keeps_size);
	wrep_txn_unlock(db);
	return rc;
}
