/* A replicated regular file. The writes of all programs gather in one transaction (txn/plain.h).
 *
 * The close of any descriptor that may write commits that transaction, and so does fsync. The call returns when a majority has
 * the content, with the attributes that were set meanwhile. If the commit is refused or its outcome is unknown, the call fails.
 * The writes then stay for a retry, or are rolled back (txn/retry.h). A reader's close commits nothing.
 * Content that is a complete database is committed as one (kind/kind.h). A handle whose close the kernel will not report
 * commits at each write instead (unseen_close.c).
 */
#include <errno.h>
#include "apply/fence.h"
#include "base/io.h"
#include "base/room.h"
#include "db/permission.h"
#include "db/table.h"
#include "file/ops.h"
#include "file/unseen_close.h"
#include "txn/abort.h"
#include "txn/plain.h"
#include "txn/unjournaled.h"

/* Returns WREP_PENDING if an open must wait for the applier, else 0. A reader on a node that may not write gets what is there,
 * unless a part of that is still in a -wal. Nobody gets past a large commit, because locks have not waited for it (base/work.h).
 * If that has failed half-way, the reads fail instead. */
static int regular_open(struct wrep_db *db) REQUIRES(db->lock)
{
	const bool must_be_current = wrep_db_may_begin(db) || db->local.wal_mode ||
				     (db->local.unapplied && !db->local.half_applied);

	return must_be_current && wrep_db_lags(db) ? WREP_PENDING : 0;
}

/* Truncates a regular file. Without a handle it also commits, because no close follows truncate(2). */
static int regular_truncate(struct wrep_db *db, const struct wrep_write *w) REQUIRES(db->lock)
{
	const int rc = wrep_unseen_change(db, w, wrep_plain_truncate);

	if (rc || w->op->handle || db->txn.kind != WREP_TXN_PLAIN)
		return rc;
	return wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, w->op);
}

/* Serves fallocate(2) on a regular file. The file grows as by ftruncate, but never shrinks: only the holder of its
 * delegation knows its size. */
static int regular_allocate(struct wrep_db *db, const struct wrep_write *w, bool keeps_size)
	REQUIRES(db->lock)
{
	int rc;

	if (w->off > db->w->config.max_file_bytes)
		return wrep_room_refuse_size(db->w, db->name);
	rc = wrep_ask_to_grow(w->file->fd, w->off, 0);
	return rc || keeps_size ? rc : wrep_unseen_change(db, w, wrep_plain_truncate);
}

static int regular_flush(struct wrep_db *db, struct wrep_file *f, struct wrep_op *op)
	REQUIRES(db->lock)
{
	const bool may_write = wrep_handle_may_write(op->handle);

	if (may_write && wrep_txn_reports_loss(db, f, op, false))
		return -EIO;
	if (wrep_file_is_unlinked(f) && !op->handle->writes)
		return 0;
	if (!wrep_txn_is_plain(db)) /* nothing is written, or the file is changing its kind */
		return wrep_unjournaled_flush(db, op);
	return may_write ? wrep_unjournaled_commit(db, WREP_TRIGGER_CLOSE, op) : 0;
}

static int regular_sync(struct wrep_db *db, struct wrep_file *f, struct wrep_op *op)
	REQUIRES(db->lock)
{
	if (!wrep_txn_is_plain(db)) /* as in regular_flush() */
		return wrep_database_ops.sync(db, f, op);
	if (wrep_file_is_unlinked(f) && !op->handle->writes)
		return 0;
	return wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, op);
}

/* At the last close, lists the daemon's connection as idle: a fence may be left from when the file was empty or a database. */
static void regular_release(struct wrep_db *db) REQUIRES(db->lock)
{
	if (wrep_db_is_fenced(db))
		wrep_fence_idle(db);
}

const struct wrep_content_ops wrep_regular_ops = {
	.open = regular_open,
	.write = wrep_plain_write,
	.truncate = regular_truncate,
	.allocate = regular_allocate,
	.refuse_bytes = wrep_writer_failed,
	.flush = regular_flush,
	.sync = regular_sync,
	.release = regular_release,
};
