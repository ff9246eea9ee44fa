/* See wal_check.h. */
#include "repair/wal_check.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "base/report.h"
#include "db/files.h"
#include "db/shm.h"
#include "scope.h"
#include "whole.h"

/* Returns 0, -ENOENT without a capture, -EBADMSG if committed frames are missing, or the -errno of the last read. */
static int load(struct wrep_db *db, struct wrep_wal_position *at, bool forgets) REQUIRES(db->lock)
{
	int rc = 0;

	if (!db->capture)
		wrep_file_unref(wrep_db_file(db, WREP_WAL));
	if (!db->capture)
		return -ENOENT;
	for (int i = 0; i < WREP_READS; i++) {
		if ((i || forgets) && !db->pending)
			wrep_capture_forget(db->capture);
		rc = wrep_wal_content_position(db->capture, at);
		if (!rc && at->frame_count >= db->extra->wal_frames)
			return 0;
		posix_fadvise(db->files[WREP_WAL]->fd, 0, 0, POSIX_FADV_DONTNEED);
	}
	return rc ? rc : -EBADMSG;
}

bool wrep_wal_load(struct wrep_db *db, struct wrep_wal_position *at)
{
	return !load(db, at, wrep_db_is_fenced(db));
}

/* Reads the part of the -wal that begins at `start` into `own` until it is sound. 0, -EBADMSG or -errno. */
static int read_part(struct wrep_db *db, uint64_t start, uint8_t *own, size_t len)
	REQUIRES(db->lock)
{
	const int fd = db->files[WREP_WAL]->fd;
	int rc = -EBADMSG;

	for (int i = 0; i < WREP_READS; i++) {
		const ssize_t got = rlog_read_some(fd, own, len, start);

		if (got == (ssize_t)len && wrep_wal_content_matches(db->capture, own, start))
			return 0;
		rc = got < 0 ? (int)got : rc;
		wrep_page_uncache(fd, start, (uint32_t)len);
	}
	return rc;
}

/* Checks the header and the frames, of the first `at->frame_count`, that a read of `len` bytes has met. One that it has got only
 * in part, or that differs, is read again and corrected in `piece`. Returns as read_part(). */
static int check_parts(struct wrep_db *db, const struct wrep_wal_position *at,
		       const struct wrep_piece *piece, size_t len) REQUIRES(db->lock)
{
	const uint64_t frame_bytes = wrep_wal_frame_bytes(at->page_size);
	const uint64_t end =
		MIN(piece->off + len, wrep_wal_frame_offset(at->page_size, at->frame_count));
	uint8_t *own = malloc(frame_bytes);
	uint64_t start = 0;
	int rc = own ? 0 : -ENOMEM;

	if (piece->off >= WREP_WAL_HEADER_BYTES)
		start = piece->off - (piece->off - WREP_WAL_HEADER_BYTES) % frame_bytes;
	for (size_t bytes = 0; !rc && start < end; start += bytes) {
		bytes = start ? frame_bytes : WREP_WAL_HEADER_BYTES;
		if (start >= piece->off && start + bytes <= piece->off + piece->len &&
		    wrep_wal_content_matches(db->capture, piece->bytes + (start - piece->off),
					     start))
			continue;
		rc = read_part(db, start, own, bytes);
		if (!rc)
			wrep_piece_correct(piece, &(struct wrep_piece){own, bytes, start});
	}
	free(own);
	return rc;
}

struct wrep_found wrep_frames_look(struct wrep_file *f, uint8_t *buf, size_t got, size_t len,
				   uint64_t off)
{
	struct wrep_db *db = f->db;
	LOCK_SCOPE(db->lock);
	struct wrep_wal_position at;
	int rc;

	if (db->files[WREP_WAL] != f || !db->extra->wal_frames || db->life != WREP_LIVE)
		return (struct wrep_found){0};
	rc = load(db, &at, false);
	if (wrep_db_is_fenced(db)) /* the applier may be writing further ones */
		at.frame_count = db->extra->wal_frames;
	if (!rc)
		rc = check_parts(db, &at, &(struct wrep_piece){buf, got, off}, len);
	if (rc == -ENOMEM || rc == -ENOENT)
		return (struct wrep_found){.lacks_memory = rc == -ENOMEM};
	return (struct wrep_found){.damaged = rc ? WREP_IN_WAL : 0,
				   .unreadable = rc && rc != -EBADMSG};
}

/* Checks all committed frames. Returns as read_part(). */
static int check_all(struct wrep_db *db) REQUIRES(db->lock)
{
	struct wrep_wal_position at;
	int rc;

	if (!db->extra->wal_frames)
		return 0;
	rc = load(db, &at, wrep_db_is_fenced(db));
	at.frame_count = db->extra->wal_frames;
	return rc ? rc : check_parts(db, &at, &(struct wrep_piece){0}, SIZE_MAX);
}

bool wrep_wal_lacks_frames(struct wrep_db *db)
{
	const int rc = check_all(db);

	return rc == -EBADMSG || rc == -EIO;
}

bool wrep_wal_can_continue(struct wrep_db *db)
{
	struct wrep_wal_position at;

	if (load(db, &at, false) != -EBADMSG)
		return true;
	wrep_damage_note(db, WREP_IN_WAL);
	return false;
}

void wrep_wal_blame_index(struct wrep_db *db)
{
	struct wrep_file *shm;

	if (db->local.damaged)
		return;
	if (check_all(db) == -EBADMSG) { /* a recovery would drop those commits */
		wrep_damage_note(db, WREP_IN_WAL);
		return;
	}
	shm = wrep_db_file(db, WREP_SHM);
	if (shm && !wrep_shm_spoil(shm))
		wrep_logf(db->w, 'W',
			  "the -shm does not match the -wal, and is rebuilt; a program may use the "
			  "database without locks or shared memory database=%s",
			  db->name);
	db->apply.has_spoiled_index = wrep_db_is_fenced(db);
	wrep_file_unref(shm);
}

bool wrep_wal_is_copied(struct wrep_db *db)
{
	const struct wrep_file *f = db->files[WREP_DB];
	struct wrep_wal_position at;
	uint32_t pgno;
	int rc;

	if (!db->capture || !f)
		return true;
	rc = load(db, &at, wrep_db_is_fenced(db));
	if (rc == -EBADMSG)
		wrep_damage_note(db, WREP_IN_WAL);
	if (rc)
		return false;
	pgno = wrep_wal_content_uncopied(db->capture, f->fd, &db->state.sum);
	if (pgno && wrep_page_is_damaged(db, pgno))
		wrep_damage_note(db, pgno);
	else if (pgno && !wrep_db_is_fenced(db) && !db->pending &&
		 wrep_shm_copied(db->files[WREP_SHM], at.frame_count, at.salt))
		wrep_wal_blame_index(db);
	return !pgno;
}
