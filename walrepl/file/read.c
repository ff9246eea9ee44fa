/* An application reads a file. */
#include <errno.h>
#include <sys/param.h>
#include <sys/stat.h>
#include "db/db.h"
#include "db/files.h"
#include "db/journal.h"
#include "file/file.h"
#include "pages/overlay.h"
#include "repair/page_check.h"
#include "repair/wal_check.h"
#include "txn/abort.h"
#include "txn/sender.h"
#include "whole.h"

/* Where a read of a regular file that begins now has to end. The applier writes whole pages, a long run from its end, and then
 * cuts the file. So the backing file can have zeros that no program wrote, and it can get them during the read. */
static uint64_t readable_end(const struct wrep_file *f) REQUIRES(f->db->lock)
{
	struct stat st;

	if (f->db->local.damaged || fstat(f->fd, &st) < 0)
		return UINT64_MAX;
	if (f->db->local.is_padded && f->db->files[WREP_DB] == f)
		wrep_growth_limit(f->db, &st);
	return (uint64_t)st.st_size;
}

/* Checks what a read of a -journal or a -wal has of uncommitted writes. Their writer would build on it: a rollback commits
 * whatever the journal gives it, and a page in the -wal may be changed again. Returns as wrep_extents_check(). */
static int check_uncommitted(struct wrep_file *f, const struct wrep_piece *piece, size_t len)
{
	struct wrep_db *db = f->db;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	if (f->kind == WREP_JOURNAL)
		rc = wrep_journal_check_read(f, piece, len);
	else if (db->files[WREP_WAL] == f && db->capture)
		rc = wrep_capture_check_read(db->capture, piece, len);
	if (rc == -EBADMSG)
		wrep_txn_abort_damaged(db);
	wrep_txn_unlock(db);
	return rc;
}

ssize_t wrep_file_read(struct wrep_file *f, void *buf, size_t len, uint64_t off)
{
	uint64_t end = UINT64_MAX;
	struct wrep_db *db;
	bool retired, damaged;
	ssize_t n;

	f = wrep_file_now(f);
	db = f->db;
	if (f->kind == WREP_DB) {
		const bool is_ordinary = wrep_file_is_ordinary(f);

		pthread_mutex_lock(&db->lock);
		if (db->overlay && db->files[WREP_DB] == f && !f->lost && db->life != WREP_RETIRED) {
			n = wrep_overlay_read(db->overlay, f->fd, buf, len, off);
			pthread_mutex_unlock(&db->lock);
			return n;
		}
		if (is_ordinary || db->local.is_padded)
			end = readable_end(f);
		pthread_mutex_unlock(&db->lock);
	}
	n = rlog_read_some(f->fd, buf, len, off);
	if (!f->db)
		return n;
	if (n < 0) /* one read proves nothing */
		n = rlog_read_some(f->fd, buf, len, off);
	/* Others write to the file then, and what was read may be half of it. Neither error is EIO, which
	 * SQLite takes for a damaged database, where there is nothing that removing it would cure. What the
	 * disk cannot read (`n`) is a damaged page like any other: another node has it. */
	pthread_mutex_lock(&db->lock);
	retired = db->life == WREP_RETIRED || f->revoked || wrep_file_is_incomplete(db) ||
		  (f->kind == WREP_DB && db->local.half_applied) ||
		  (f->kind != WREP_JOURNAL && f->lost);
	damaged = db->local.damaged;
	pthread_mutex_unlock(&db->lock);
	if (retired)
		return -ESTALE;
	if (damaged ||
	    (f->kind == WREP_DB && !wrep_pages_are_sound(f, buf, n < 0 ? 0 : (size_t)n, len, off)))
		return -EBADMSG;
	if (f->kind == WREP_WAL) {
		const struct wrep_found found = wrep_frames_look(f, buf, n < 0 ? 0 : (size_t)n, len, off);

		wrep_found_repair(db, &found);
		if (found.damaged || found.lacks_memory)
			return found.damaged ? -EBADMSG : -ENOMEM;
	}
	if (n >= 0 && f->kind != WREP_DB) {
		const int rc = check_uncommitted(f, &(struct wrep_piece){buf, (size_t)n, off}, len);

		if (rc)
			return rc;
	}
	if (n < 0)
		return n == -EIO && f->kind == WREP_DB ? -EBADMSG : n;
	return (ssize_t)MIN((uint64_t)n, end - MIN(end, off));
}
