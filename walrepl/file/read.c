/* An application reads a file. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include "base/phase.h"
#include "base/wrep.h"
#include "damaged_reads.h"
#include "db/db.h"
#include "db/files.h"
#include "db/held.h"
#include "db/journal.h"
#include "file/file.h"
#include "local/local.h"
#include "pages/overlay.h"
#include "repair/page_check.h"
#include "repair/round.h"
#include "repair/wal_check.h"
#include "scope.h"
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

/* `heeds_damage`: all files of a damaged database refuse the read, whatever it finds. */
static ssize_t read_file(struct wrep_file *f, void *buf, size_t len, uint64_t off,
			 bool heeds_damage)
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
		return n && wrep_local_is_revoked(f) ? -ESTALE : n;
	if (n < 0) /* one read proves nothing */
		n = rlog_read_some(f->fd, buf, len, off);
	/* Others write to the file then, and what was read may be half of it. Neither error is EIO, which
	 * SQLite takes for a damaged database, where there is nothing that removing it would cure. What the
	 * disk cannot read (`n`) is a damaged page like any other: another node has it. */
	pthread_mutex_lock(&db->lock);
	retired = db->life == WREP_RETIRED || f->revoked || wrep_file_is_incomplete(db) ||
		  (f->kind == WREP_DB && db->local.half_applied) ||
		  (f->kind != WREP_JOURNAL && f->lost);
	damaged = db->local.damaged && heeds_damage;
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

ssize_t wrep_file_read(struct wrep_file *f, void *buf, size_t len, uint64_t off)
{
	return read_file(f, buf, len, off, true);
}

/* ---- a damaged file ---- */

/* Do the hashes describe what `f` shows? 0; -EAGAIN; -EBADMSG: they never will. An overlay lies on the backing file, so its reads
 * wait until the mender has stored the page. */
static int check_hashes(const struct wrep_file *f, uint32_t page_size) REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;

	if (db->life == WREP_REMOVED || (db->overlay && wrep_overlay_is_damaged(db->overlay)))
		return -EBADMSG;
	if (db->files[WREP_DB] != f || db->overlay || db->state.unverified ||
	    db->state.sum.page_size != page_size)
		return -EAGAIN;
	/* A regular file that lags may show its newest pages already. */
	if (db->state.plain && !wrep_db_is_kept(db) && !db->local.left_behind &&
	    db->life == WREP_LIVE)
		return 0;
	return wrep_held_is_known(db) ? 0 : -EAGAIN;
}

/* Reads a page of the backing file. If it is bad, sets `*wanted` to the hash of the right one. Returns as check_hashes(). */
static int read_own_page(struct wrep_file *f, uint32_t pgno, uint8_t *page, uint32_t size,
			 uint64_t *wanted)
{
	struct wrep_db *db = f->db;
	LOCK_SCOPE(db->lock);
	const int rc = check_hashes(f, size);
	const uint64_t hash = pgno <= db->state.sum.page_count ? db->state.sum.hash[pgno - 1] : 0;

	memset(page, 0, size);
	if (rc || (db->state.plain && !hash))
		return rc;
	if (rlog_read_some(f->fd, page, size, (uint64_t)(pgno - 1) * size) >= 0 &&
	    (db->state.plain ? wrep_page_hash(pgno, page, size) == hash
			     : wrep_page_is_sound(db, pgno, page)))
		return 0;
	if (hash && !db->state.plain && !wrep_db_is_current(db))
		return -EAGAIN; /* an unapplied commit may change it */
	/* The reader needs an older content, and members supply only the newest. */
	if (!hash || (wrep_page_is_in_wal(db, pgno) && !wrep_held_is_copied(db, pgno)))
		return -EBADMSG;
	*wanted = hash;
	return 0;
}

/* Reads the committed pages of a database file or a regular file. Returns as wrep_file_read_damaged(). */
static ssize_t read_pages(struct wrep_file *f, uint8_t *buf, size_t len, uint64_t off)
{
	struct wrep_db *db = f->db;
	struct wrep_round *round = NULL;
	AUTO_FREE uint8_t *own = NULL;
	struct stat st;
	uint64_t end;
	uint32_t size;
	int rc;

	pthread_mutex_lock(&db->lock);
	size = db->state.sum.page_size;
	rc = check_hashes(f, size);
	end = wrep_version_bytes(&db->state);
	if (!db->state.plain && fstat(f->fd, &st) == 0) /* a reader may be at an older version */
		end = MAX(end, (uint64_t)st.st_size);
	pthread_mutex_unlock(&db->lock);
	end = MIN(end, off + len);
	if (rc || off >= end)
		return rc;
	own = size ? malloc(size) : NULL;
	rc = own ? 0 : -EAGAIN;
	for (uint64_t at = off; !rc && at < end; at += size - at % size) {
		const uint32_t pgno = (uint32_t)(at / size + 1);
		const uint8_t *page = own;
		uint64_t wanted = 0;

		rc = read_own_page(f, pgno, own, size, &wanted);
		if (wanted && !round)
			round = wrep_round_for_read(db->w);
		if (wanted)
			page = round ? wrep_round_fetch(round, db, pgno, size, wanted) : NULL;
		if (page)
			memcpy(buf + (at - off), page + at % size, MIN(size - at % size, end - at));
		else
			rc = -EAGAIN;
	}
	if (round)
		wrep_round_free(round);
	return rc ? rc : (ssize_t)(end - off);
}

static bool may_get_pages(struct wrep_db *db)
{
	struct rlog_status status;

	rlog_status(db->w->log, &status);
	LOCK_SCOPE(db->lock);
	return status.member_count > 1 && db->local.obstacle != WREP_REPAIR_NO_COPY &&
	       !wrep_stopping(db->w);
}

ssize_t wrep_file_read_damaged(struct wrep_file *f, void *buf, size_t len, uint64_t off)
{
	ssize_t n;

	f = wrep_file_now(f);
	if (f->kind != WREP_DB) /* each read of a -wal or a -journal has its own check */
		return read_file(f, buf, len, off, false);
	n = read_pages(f, buf, len, off);
	return n == -EAGAIN && !may_get_pages(f->db) ? -EBADMSG : n;
}
