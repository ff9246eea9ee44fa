/* An application truncates a file. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>
#include "base/writers.h"
#include "db/db.h"
#include "db/local.h"
#include "db/permission.h"
#include "db/pin.h"
#include "db/table.h"
#include "file/becoming.h"
#include "file/file.h"
#include "file/journal.h"
#include "file/undecided.h"
#include "file/wal.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "pages/wal_content.h"
#include "snapshot/snapshotter.h"
#include "sqlite/journal_format.h"
#include "txn/commit.h"
#include "txn/kept_attr.h"
#include "txn/plain.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"
#include "txn/writer.h"

/* Does the database fit into a file that is cut to `size`? A checkpoint gives the file the size that the database
 * had at its last frame, or more: SQLite rounds it up with SQLITE_FCNTL_CHUNK_SIZE. Another transaction may have
 * come since, and elsewhere the files lag what the log says; but what lies behind the end of any transaction in
 * this generation of the -wal, and is of the database now, came with a later one, so it is in there, too.
 * db->lock held. */
static bool is_checkpoint_size(struct wrep_db *db, uint64_t size) REQUIRES(db->lock)
{
	uint64_t whole = db->state.sum.page_size ? size / db->state.sum.page_size : 0;
	uint32_t pages = whole < UINT32_MAX ? (uint32_t)whole : UINT32_MAX;

	if (!pages)
		return false;
	return (db->local.version == db->state.version && pages >= db->state.sum.page_count) ||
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
	return wrep_db_may_begin(db) && !(may_be_regular && wrep_db_lags(db))
		       ? 0
		       : wrep_delegation_ask(db);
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

static int truncate_database(struct wrep_file *f, uint64_t size, struct wrep_op *op)
{
	const struct wrep_write w = {.file = f, .off = size, .op = op};
	const bool by_name = !op->handle; /* then it is a transaction of its own */
	struct wrep_db *db = f->db;
	bool plain;
	int rc;

	if (by_name)
		wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	plain = wrep_plain_takes(f, NULL, size, 0, wrep_plain_suspect(op));
	rc = plain ? wrep_plain_write(db, &w) : truncate_locked(db, &w);
	if (plain && by_name && !rc && db->txn.kind)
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
							    .journal_size = size},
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
		return truncate_database(f, size, op);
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
	pthread_mutex_lock(&db->lock);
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
