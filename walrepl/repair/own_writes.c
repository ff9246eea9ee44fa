/* See own_writes.h. */
#include "repair/own_writes.h"

#include <errno.h>
#include <string.h>
#include "db/held.h"
#include "repair/wal_check.h"
#include "scope.h"
#include "whole.h"

#define HEADER_SALT_AT 16 /* in the header of the -wal */
#define FRAME_SALT_AT 8

/* Reads all of the -wal, and its pages in the database file. That may take long, so it needs no lock: behind the fence only this
 * thread writes the -wal. */
static bool is_copied(const struct wrep_conn_write *write, uint32_t frame_count, uint32_t page_size)
{
	const struct wrep_pagesum sum = {.page_size = page_size};
	struct wrep_wal_position at;
	struct wrep_capture *capture;
	bool is;

	if (wrep_capture_open(&capture, write->fd))
		return false;
	is = !wrep_wal_content_position(capture, &at) && at.frame_count >= frame_count &&
	     wrep_wal_content_copied(capture, write->database_fd, &sum);
	wrep_capture_close(capture);
	return is;
}

static int admit_restart(struct wrep_db *db, const struct wrep_conn_write *write)
{
	uint32_t frame_count, page_size;
	bool may;

	pthread_mutex_lock(&db->lock);
	frame_count = db->extra->wal_frames;
	page_size = db->state.sum.page_size;
	pthread_mutex_unlock(&db->lock);
	may = !frame_count || is_copied(write, frame_count, page_size);
	LOCK_SCOPE(db->lock);
	if (!may && db->life == WREP_LIVE && !wrep_wal_is_copied(db)) {
		wrep_wal_blame_index(db);
		return -EBUSY;
	}
	wrep_held_note_frames(db, 0);
	return 0;
}

/* A recovery ends at the first damaged frame, and all connections would go back to the commits before it. */
static int admit_recovery(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	if (db->life != WREP_LIVE || !wrep_wal_lacks_frames(db))
		return 0;
	wrep_damage_note(db, WREP_IN_WAL);
	return -EBUSY;
}

static bool follows(const struct wrep_conn_write *write, const struct wrep_wal_position *at)
{
	return write->off == wrep_wal_frame_offset(at->page_size, at->frame_count) &&
	       !memcmp((const uint8_t *)write->bytes + FRAME_SALT_AT, at->salt, sizeof at->salt);
}

/* Admits a frame that follows the committed ones. */
static int admit_append(struct wrep_db *db, const struct wrep_conn_write *write)
{
	struct wrep_wal_position at = {0};
	LOCK_SCOPE(db->lock);
	const bool has_salt = !rlog_read_exact(write->fd, at.salt, sizeof at.salt, HEADER_SALT_AT);

	at.frame_count = db->extra->wal_frames;
	at.page_size = db->state.sum.page_size;
	/* The -wal may have further frames: padding, or a transaction whose append has failed. */
	if ((has_salt && follows(write, &at)) || (wrep_wal_load(db, &at) && follows(write, &at)))
		return 0;
	if (db->life != WREP_LIVE || !db->capture)
		return 0;
	wrep_wal_blame_index(db);
	return -EBUSY;
}

static bool is_committed(struct wrep_db *db, const struct wrep_conn_write *write) REQUIRES(db->lock)
{
	const uint32_t pgno = (uint32_t)(write->off / write->len + 1);
	const uint64_t hash = wrep_page_hash(pgno, write->bytes, write->len);
	struct wrep_wal_position at;

	if (db->life != WREP_LIVE || wrep_held_was_committed(db, pgno, hash))
		return true;
	return wrep_wal_load(db, &at) ? wrep_wal_content_holds(db->capture, pgno, hash)
				      : !db->capture;
}

/* The lock keeps a reader's second look from meeting half of the page. */
static int write_page(struct wrep_db *db, const struct wrep_conn_write *write)
{
	LOCK_SCOPE(db->lock);
	int rc;

	if (write->step == WREP_CONN_PAGE) {
		rc = rlog_write_all(write->fd, write->bytes, write->len, write->off);
		db->local.half_applied |= rc != 0;
		return rc;
	}
	if (is_committed(db, write))
		return wrep_held_checkpoint(db, write->fd, write->bytes, write->len, write->off);
	wrep_wal_blame_index(db);
	return -EBUSY;
}

int wrep_own_write(void *ctx, const struct wrep_conn_write *write)
{
	if (write->step == WREP_CONN_RESTART)
		return admit_restart(ctx, write);
	if (write->step == WREP_CONN_RECOVER)
		return admit_recovery(ctx);
	return write->step == WREP_CONN_APPEND ? admit_append(ctx, write) : write_page(ctx, write);
}
