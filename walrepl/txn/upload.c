/* See upload.h. */
#include "txn/upload.h"

#include <errno.h>
#include <string.h>
#include <time.h>
#include "db/attach.h"
#include "db/namesakes.h"
#include "db/users.h"
#include "sqlite/formats.h"
#include "txn/shape.h"
#include "txn/side_files.h"
#include "txn/txn.h"
#include "txn/waits.h"
#include "whole.h"

bool wrep_upload_begins(struct wrep_db *db, const struct wrep_write *w)
{
	/* Any program can have SQLite's open flags, and a connection knows nothing of an empty file before its first query.
	 * But its open has not joined the side files that were copied ahead. */
	if (wrep_users_have_other_sqlite(db, w->op->handle) &&
	    (db->users.by_sqlite || wrep_any_side_is_taken(db->w, db->name)))
		return false;
	return !wrep_writer_is_sqlite(db, w, WREP_FOR_UPLOAD);
}

bool wrep_upload_may_continue(struct wrep_db *db, const struct wrep_write *w)
{
	return db->state.is_copy && db->w->config.replicates_files && !db->txn.kind &&
	       !db->pending && !wrep_journal_is_hot(db) && !wrep_wal_has_frames(db) &&
	       !wrep_writer_is_sqlite(db, w, WREP_FOR_UPLOAD);
}

static bool meets_only_zeros(const struct wrep_write *w)
{
	uint8_t bytes[4096];

	for (size_t done = 0; done < w->len; done += sizeof bytes) {
		const size_t part = w->len - done < sizeof bytes ? w->len - done : sizeof bytes;
		const ssize_t got = rlog_read_some(w->file->fd, bytes, part, w->off + done);

		if (got <= 0)
			return got == 0;
		if (bytes[0] || memcmp(bytes, bytes + 1, (size_t)got - 1) != 0)
			return false;
	}
	return true;
}

bool wrep_upload_continues(struct wrep_db *db, const struct wrep_write *w)
{
	const struct wrep_handle *handle = w->op->handle;

	if (!handle || wrep_users_have_other_sqlite(db, handle) || !wrep_upload_may_continue(db, w))
		return false;
	return wrep_has_role(handle, WREP_ROLE_UPLOADER) || w->op->appends ||
	       (w->bytes && w->off >= WREP_DB_HEADER_BYTES &&
		(handle->closes_unseen || meets_only_zeros(w)));
}

void wrep_upload_note_attempt(struct wrep_db *db, const struct wrep_write *w)
{
	struct wrep_handle *handle = w->op->handle;

	if (!handle || wrep_has_role(handle, WREP_ROLE_BYTE_WRITER | WREP_ROLE_SQLITE) ||
	    db->files[WREP_JOURNAL])
		return;
	/* Looking for the writer's lock is slow, so only a write that waits or meets a database pays for it. */
	if (!wrep_writer_is_sqlite(db, w, WREP_FOR_SHAPE) ||
	    (w->len > db->state.sum.page_size && w->op->tid &&
	     (db->state.is_copy || !wrep_db_may_write(db)) &&
	     !wrep_writer_is_sqlite(db, w, WREP_FOR_FORECAST)))
		wrep_users_set_role(db, handle, WREP_ROLE_BYTE_WRITER, true);
}

void wrep_upload_from_copy(struct wrep_db *db, const struct wrep_write *w)
{
	wrep_users_set_role(db, w->op->handle, WREP_ROLE_UPLOADER, true);
	if (!db->w->config.replicates_files || !wrep_overlay_size(db->overlay) ||
	    wrep_overlay_is_image(db))
		return;
	db->txn.kind = WREP_TXN_PLAIN;
	clock_gettime(CLOCK_REALTIME, &db->writing->mtime);
}

/* Is an upload uncommitted, whose writer lacks SQLite's open flags? A program that uploads with
 * those flags may open the file again for its next chunk. */
static bool is_under_way(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_handle *writer = wrep_txn_owner(db);

	return db->txn.kind == WREP_TXN_PLAIN && db->txn.has_header && writer &&
	       !wrep_opens_as(writer->flags, WREP_SQLITE);
}

bool wrep_upload_keeps_out(struct wrep_db *db, const struct wrep_handle *reader)
{
	return (db->txn.kind == WREP_TXN_COPY || is_under_way(db)) && reader &&
	       reader != wrep_txn_owner(db) && wrep_opens_as(reader->flags, WREP_SQLITE);
}

int wrep_upload_admit_open(struct wrep_db *db, int flags, struct wrep_op *op)
{
	const bool only_reads = (flags & O_ACCMODE) == O_RDONLY;

	if (!wrep_opens_as(flags, WREP_SQLITE))
		return 0;
	/* After a refusal SQLite tries again read-only. Any other read-only open may be that of `cp -a`, which gets the
	 * bytes. */
	if (only_reads && wrep_users_retries(db, op->tid) && is_under_way(db))
		return -EBUSY;
	if (!is_under_way(db))
		return 0;
	if (!wrep_wait_is_late(op))
		return wrep_wait_closed(op, db, 0);
	if (only_reads)
		return 0;
	wrep_users_refuse(db, op->tid);
	return -EBUSY;
}
