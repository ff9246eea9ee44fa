/* See upload.h. */
#include "txn/upload.h"

#include <errno.h>
#include <string.h>
#include <time.h>
#include "db/attach.h"
#include "db/namesakes.h"
#include "db/users.h"
#include "kind/role.h"
#include "local/orphan.h"
#include "sqlite/formats.h"
#include "txn/shape.h"
#include "txn/side_files.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"
#include "whole.h"

#define MIN_PAGE_BYTES 512U
#define MAX_PAGE_BYTES 65536U
#define KERNEL_PAGE_BYTES 4096U /* at least */

/* SQLite truncates, writes a page, or extends the file by one byte. The kernel may split a large page. */
static bool has_sqlites_shape(const struct wrep_write *w, uint32_t page_size)
{
	return w->len <= 1 || (w->len <= page_size && (w->off | w->len) % MIN_PAGE_BYTES == 0);
}

/* Without locks and a journal, nothing else tells the pages that SQLite spills from those of an upload. */
static bool may_be_spill(const struct wrep_write *w, uint32_t page_size)
{
	const struct wrep_handle *handle = w->op->handle;

	return handle && wrep_opens_as(handle->flags, WREP_SQLITE) &&
	       !wrep_has_role(handle, WREP_ROLE_UPLOADER) && has_sqlites_shape(w, page_size);
}

static bool is_by_sqlite(struct wrep_db *db, const struct wrep_write *w, uint32_t page_size)
	REQUIRES(db->lock)
{
	if (!w->op->tid &&
	    wrep_has_role(w->op->handle, WREP_ROLE_UPLOADER)) /* a mapping has no thread */
		return false;
	return w->len <= page_size && wrep_writer_may_be_sqlite(db, w);
}

/* Any program can have SQLite's open flags, and a connection knows nothing of an empty file before its first query. But its
 * open has not joined the side files that were copied ahead. */
static bool is_used_by_sqlite(struct wrep_db *db, const struct wrep_handle *own) REQUIRES(db->lock)
{
	return wrep_users_have_other_sqlite(db, own) &&
	       (db->users.by_sqlite || wrep_any_side_is_taken(db->w, db->name));
}

/* A waiting side file is played at the commit, so no commit may come before the end of the copy. */
bool wrep_upload_begins(struct wrep_db *db, const struct wrep_write *w)
{
	uint32_t page_size;
	uint32_t page_count;

	if (w->len < WREP_DB_HEADER_BYTES ||
	    !wrep_db_header_parse(w->bytes, &page_size, &page_count))
		page_size = MAX_PAGE_BYTES;
	return !is_used_by_sqlite(db, w->op->handle) && !is_by_sqlite(db, w, page_size) &&
	       !wrep_orphans_wait(db->w, db->name);
}

bool wrep_upload_may_continue(struct wrep_db *db, const struct wrep_write *w)
{
	const uint32_t page_size = db->state.sum.page_size;

	return db->state.is_copy && db->w->config.replicates_files && !db->txn.kind &&
	       !db->pending && !may_be_spill(w, page_size) && !wrep_journal_is_hot(db) &&
	       !wrep_wal_has_frames(db) && !is_by_sqlite(db, w, page_size);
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

/* Looking for the writer's lock is slow, so only a write that waits or meets a database pays for it. */
void wrep_upload_note_attempt(struct wrep_db *db, const struct wrep_write *w)
{
	struct wrep_handle *handle = w->op->handle;

	if (!handle || wrep_has_role(handle, WREP_ROLE_BYTE_WRITER | WREP_ROLE_SQLITE) ||
	    db->files[WREP_JOURNAL])
		return;
	if (!has_sqlites_shape(w, MAX_PAGE_BYTES) ||
	    (w->len > db->state.sum.page_size && w->op->tid &&
	     (db->state.is_copy || !wrep_db_may_write(db)) && !wrep_writer_may_be_sqlite(db, w)))
		wrep_users_set_role(db, handle, WREP_ROLE_BYTE_WRITER, true);
}

void wrep_upload_note(struct wrep_db *db, const struct wrep_write *w)
{
	if (w->op->handle && !may_be_spill(w, MAX_PAGE_BYTES))
		wrep_users_set_role(db, w->op->handle, WREP_ROLE_UPLOADER, true);
}

/* SQLite never spills page 1. Only a later commit of an exclusive connection begins there without a new change counter. */
bool wrep_upload_may_be_sqlite(struct wrep_db *db, const struct wrep_write *w, bool is_first)
{
	const uint32_t page_size = db->state.sum.page_size;
	const uint32_t unit = page_size < KERNEL_PAGE_BYTES ? page_size : KERNEL_PAGE_BYTES;

	if (!db->state.sum.page_count)
		return (!is_first || w->off) && may_be_spill(w, MAX_PAGE_BYTES);
	if (wrep_has_role(w->op->handle, WREP_ROLE_UPLOADER))
		return false;
	if (!w->bytes)
		return w->off && wrep_unjournaled_is_whole(db);
	if (w->len == 1) /* SQLITE_FCNTL_SIZE_HINT */
		return !*(const uint8_t *)w->bytes && !is_first;
	return w->len <= page_size && (w->off | w->len) % unit == 0 &&
	       (w->off || !is_first || w->op->handle->syncs);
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

/* A program that uploads with SQLite's flags may open the file again for its next chunk. */
static bool is_under_way(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_handle *writer = wrep_txn_owner(db);

	return db->txn.kind == WREP_TXN_PLAIN && db->txn.has_header && writer &&
	       !wrep_opens_as(writer->flags, WREP_SQLITE);
}

/* After a refusal SQLite tries again read-only. Any other read-only open may be that of `cp -a`, which gets the bytes. */
int wrep_upload_admit_open(struct wrep_db *db, int flags, struct wrep_op *op)
{
	const bool only_reads = (flags & O_ACCMODE) == O_RDONLY;

	if (!wrep_opens_as(flags, WREP_SQLITE))
		return 0;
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
