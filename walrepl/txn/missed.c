/* See missed.h. Ordinary commits cost no system call here. The files are read only for a write that lies behind an uncommitted
 * commit frame, or behind a gap. */
#include "txn/missed.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "bytes.h"
#include "db/files.h"
#include "db/shm.h"
#include "pages/capture.h"
#include "scope.h"
#include "txn/abort.h"
#include "txn/sender.h"
#include "whole.h"

#define SIZE_AT 4u /* in a frame header: the database size, the salts and the checksum */
#define SALT_AT 8u
#define SUM_AT 16u

/* ---- the alarm --------------------------------------------------------------------------------- */

static void run(struct wrep *w, struct wrep_work *work)
{
	struct wrep_db *db = work->db;
	char name[WREP_PATH_MAX + 1];
	struct wrep_missed_commit missed = {.id = db->id, .name = name};

	pthread_mutex_lock(&db->lock);
	AUTO_CLOSE const int fd =
		db->files[WREP_WAL] ? fcntl(db->files[WREP_WAL]->fd, F_DUPFD_CLOEXEC, 0) : -1;

	snprintf(name, sizeof(name), "%s", db->name);
	missed.wal_fd = fd;
	missed.tid = db->extra->acknowledged.tid;
	missed.spoiled_off = db->extra->acknowledged.spoiled_off;
	missed.spoiled_byte = db->extra->acknowledged.spoiled_byte;
	pthread_mutex_unlock(&db->lock);
	if (w->config.host.missed_commit)
		w->config.host.missed_commit(w->config.host_ctx, &missed);
	wrep_work_end(work,
		      -EIO); /* first: the revocation waits for pages that a write has locked */
	wrep_db_revoke(db);
	pthread_mutex_lock(&db->lock);
	wrep_missed_forget(db);
	wrep_txn_unlock(db);
}

/* Other jobs may wait for the writer's lock, or would overwrite the frames. */
static bool overtakes(const struct wrep_work *work)
{
	return true;
}

static int raise_alarm(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	static const struct wrep_work_ops ops = {.name = "missed commit",
						 .run = run,
						 .cancel = run,
						 .overtakes = overtakes};
	struct wrep_work *work = wrep_db_work_make(sizeof(*work), &ops, db);

	wrep_db_extra(db)->acknowledged.is_missed = true;
	work->op = op;
	wrep_work_is_about(work, db->id);
	wrep_txn_push_later(db, work);
	return WREP_PENDING;
}

/* ---- what was acknowledged --------------------------------------------------------------------- */

/* Returns the acknowledged writes behind the committed frames `*at`. NULL: only the daemon writes the -wal, or it has no header,
 * or a commit is undecided. */
static struct wrep_acknowledged *acknowledged(struct wrep_db *db, struct wrep_wal_position *at)
	REQUIRES(db->lock)
{
	struct wrep_acknowledged *a;

	if (!db->capture || db->pending || wrep_db_is_fenced(db) ||
	    wrep_wal_content_position(db->capture, at) || !at->page_size)
		return NULL;
	a = &wrep_db_extra(db)->acknowledged;
	if (a->committed != at->frame_count || memcmp(a->salt, at->salt, sizeof(a->salt)) != 0)
		*a = (struct wrep_acknowledged){.committed = at->frame_count,
						.salt = {at->salt[0], at->salt[1]}};
	return a;
}

/* The uncommitted frames that `w` touches. The range may be empty. */
static struct wrep_frame_range frames_of(const struct wrep_wal_position *at,
					 const struct wrep_wal_write *w)
{
	const uint64_t start = wrep_wal_frame_offset(at->page_size, at->frame_count);
	const uint64_t bytes = wrep_wal_frame_bytes(at->page_size);

	if (!w->len || wrep_wal_write_end(w) <= start)
		return (struct wrep_frame_range){0};
	return (struct wrep_frame_range){
		(uint32_t)MIN(at->frame_count + (MAX(w->off, start) - start) / bytes, UINT32_MAX),
		(uint32_t)MIN(at->frame_count + (wrep_wal_write_end(w) - 1 - start) / bytes + 1,
			      UINT32_MAX)};
}

/* Was the last of the first `frames` frames written, and acknowledged without a commit? */
static bool includes(const struct wrep_acknowledged *a, uint32_t frames)
{
	return a->first < frames && frames <= a->end;
}

void wrep_missed_note_frames(struct wrep_db *db, const struct wrep_wal_write *w,
			     const struct wrep_op *op)
{
	struct wrep_wal_position at;
	struct wrep_acknowledged *a = acknowledged(db, &at);
	const struct wrep_frame_range range = a ? frames_of(&at, w) : (struct wrep_frame_range){0};

	if (range.first == range.end)
		return;
	if (!a->suspect && range.first > MAX(a->end, at.frame_count))
		a->suspect = a->gap = range.first;
	for (uint32_t frame = range.first; frame < range.end; frame++) {
		const uint64_t off = wrep_wal_frame_offset(at.page_size, frame) + SIZE_AT;
		uint8_t size[SALT_AT - SIZE_AT] = {0};

		wrep_wal_write_overlay(w, size, off, sizeof(size));
		if (rlog_get_be32(size)) {
			a->commit = frame + 1;
			a->suspect = a->suspect ? MIN(a->suspect, a->commit) : a->commit;
		} else if (a->suspect == frame + 1 &&
			   (a->gap == a->suspect ||
			    (w->off <= off && off + sizeof(size) <= wrep_wal_write_end(w)))) {
			a->suspect = a->commit > a->suspect ? a->commit : 0;
		}
		if (a->gap == frame + 1)
			a->gap = 0;
	}
	a->first = a->end ? MIN(a->first, range.first) : range.first;
	a->end = MAX(a->end, range.end);
	a->tid = op->tid;
	if (op->spoiled.off) {
		a->spoiled_off = op->spoiled.off;
		a->spoiled_byte = op->spoiled.byte;
	}
}

void wrep_missed_forget(struct wrep_db *db)
{
	wrep_db_extra(db)->acknowledged = (struct wrep_acknowledged){0};
}

/* ---- the signs --------------------------------------------------------------------------------- */

/* The number of frames that the wal-index names, if that is more than are committed; or 0. */
static uint32_t published_beyond(struct wrep_db *db, const struct wrep_wal_position *at)
	REQUIRES(db->lock)
{
	struct wrep_file *shm = db->files[WREP_SHM];
	struct wrep_wal_index_head head;
	uint32_t frames;

	if (!shm || shm->fd < 0)
		return 0;
	wrep_shm_read_head(shm, &head); /* an older one names no more frames */
	frames = wrep_wal_index_frames_of(&head, at->salt);
	return frames > at->frame_count ? frames : 0;
}

/* Reads `len` bytes of the -wal as they are after `w`. What cannot be read is zero, which is no frame. */
static void read_wal(struct wrep_db *db, const struct wrep_wal_write *w, uint8_t *bytes, size_t len,
		     uint64_t off) REQUIRES(db->lock)
{
	memset(bytes, 0, len);
	if (rlog_read_some(db->files[WREP_WAL]->fd, bytes, len, off) < 0)
		memset(bytes, 0, len);
	wrep_wal_write_overlay(w, bytes, off, len);
}

/* Is the frame of `header` and `page` valid after the checksum that is stored at `sum`? */
static bool follows(const struct wrep_wal_header *h, const uint8_t *sum, const uint8_t *header,
		    const uint8_t *page)
{
	const uint32_t before[2] = {rlog_get_be32(sum), rlog_get_be32(sum + 4)};

	return wrep_wal_frame_parse(h, before, header, page, &(struct wrep_wal_frame){0});
}

/* Does `frame`, after `w`, continue a commit frame without repeating it? */
static bool continues_commit(struct wrep_db *db, const struct wrep_wal_write *w, uint32_t frame)
	REQUIRES(db->lock)
{
	uint8_t head[WREP_WAL_HEADER_BYTES], commit[WREP_FRAME_HEADER_BYTES];
	uint8_t *earlier =
		head + sizeof(head) - sizeof(commit); /* the salts and the checksum align */
	struct wrep_wal_header h;
	uint8_t *next;
	bool does;

	read_wal(db, w, head, sizeof(head), 0);
	if (!wrep_wal_header_parse(head, &h))
		return false;
	read_wal(db, w, commit, sizeof(commit), wrep_wal_frame_offset(h.page_size, frame - 1));
	if (frame > 1)
		read_wal(db, w, earlier, sizeof(commit),
			 wrep_wal_frame_offset(h.page_size, frame - 2));
	if (!rlog_get_be32(commit + SIZE_AT) ||
	    memcmp(commit + SALT_AT, h.salt, sizeof(h.salt)) != 0 ||
	    memcmp(earlier + SALT_AT, h.salt, sizeof(h.salt)) != 0)
		return false;
	next = malloc(wrep_wal_frame_bytes(h.page_size));
	if (!next)
		return false;
	read_wal(db, w, next, wrep_wal_frame_bytes(h.page_size),
		 wrep_wal_frame_offset(h.page_size, frame));
	does = follows(&h, commit + SUM_AT, next, next + sizeof(commit)) &&
	       !follows(&h, earlier + SUM_AT, commit, next + sizeof(commit));
	free(next);
	return does;
}

/* Has one of the uncommitted frames before `end` the bytes that `w` writes to the first page that it touches? */
static bool copies_frame(struct wrep_db *db, const struct wrep_wal_position *at, uint32_t end,
			 const struct wrep_wal_write *w) REQUIRES(db->lock)
{
	const size_t skipped = w->off % at->page_size, len = MIN(w->len, at->page_size - skipped);
	const size_t bytes = wrep_wal_frame_bytes(at->page_size);
	uint8_t *frame = malloc(bytes);
	bool has = false;

	for (uint32_t i = at->frame_count; frame && i < end && !has; i++) {
		read_wal(db, &wrep_wal_write_nothing, frame, bytes,
			 wrep_wal_frame_offset(at->page_size, i));
		has = rlog_get_be32(frame) == w->off / at->page_size + 1 &&
		      memcmp(frame + WREP_FRAME_HEADER_BYTES + skipped, w->data, len) == 0;
	}
	free(frame);
	return has;
}

/* Does `w` give a frame the salts of another generation? Its writer has missed a restart of the -wal. */
static bool has_foreign_salt(const struct wrep_wal_position *at, const struct wrep_wal_write *w,
			     uint32_t frame)
{
	const uint64_t off = wrep_wal_frame_offset(at->page_size, frame) + SALT_AT;
	uint32_t own[2] = {at->salt[0], at->salt[1]}, deferred[2] = {};

	wrep_wal_write_overlay(w, (uint8_t *)own, off, sizeof(own));
	wrep_wal_write_overlay(w, (uint8_t *)deferred, off, sizeof(deferred));
	return memcmp(own, at->salt, sizeof(own)) != 0 && (deferred[0] || deferred[1]);
}

/* A writer that has not been understood once may not be understood again, so no frame can be judged. */
static bool is_barred(struct wrep_db *db) REQUIRES(db->lock)
{
	const struct wrep_config *config = &db->w->config;

	if (!config->host.bars_wal || !config->host.bars_wal(config->host_ctx, db->id, db->name))
		return false;
	if (rlog_allowance_take(&wrep_db_extra(db)->refusal_lines, rlog_clock_ms(), 1,
				RLOG_MINUTE_MS))
		wrep_logf(
			db->w, 'W',
			"commit refused: a node has missed a WAL commit to this database; use PRAGMA "
			"journal_mode=DELETE, and see docs/reference/messages.md#commit-missed database=%s",
			db->name);
	return true;
}

int wrep_missed_check_frames(struct wrep_db *db, const struct wrep_wal_write *w, struct wrep_op *op)
{
	struct wrep_wal_position at;
	const struct wrep_acknowledged *a;
	struct wrep_frame_range range;
	uint32_t suspect, believed;

	if (db->extra->acknowledged.is_missed || is_barred(db))
		return -EIO;
	a = acknowledged(db, &at);
	if (!a)
		return 0;
	range = frames_of(&at, w);
	suspect = range.first > MAX(a->end, at.frame_count) ? range.first : a->suspect;
	if (!suspect || range.end <= suspect)
		return 0;
	believed = published_beyond(db, &at);
	/* A write into the gap can leave the commit mark of an earlier frame beside a new checksum. */
	if (!believed && (suspect == a->gap ? range.first == suspect : range.first <= suspect) &&
	    continues_commit(db, w, suspect))
		believed = suspect;
	if (!believed && (!w->off || !has_foreign_salt(&at, w, range.first)))
		return 0;
	if (includes(a, believed))
		return raise_alarm(db, op);
	wrep_logf(db->w, 'W',
		  "commit refused: it builds on frames that the -wal has lost; close all "
		  "connections and open them again database=%s",
		  db->name);
	return -EIO;
}

int wrep_missed_check_index(struct wrep_db *db, struct wrep_op *op)
{
	struct wrep_wal_position at;
	const struct wrep_acknowledged *a;

	if (db->extra->acknowledged.is_missed)
		return -EIO;
	a = db->extra->acknowledged.end ? acknowledged(db, &at) : NULL;
	return a && a->end && includes(a, published_beyond(db, &at)) ? raise_alarm(db, op) : 0;
}

int wrep_missed_check_checkpoint(struct wrep_db *db, const struct wrep_wal_write *w,
				 struct wrep_op *op)
{
	const int rc = wrep_missed_check_index(db, op);
	struct wrep_wal_position at;
	const struct wrep_acknowledged *a =
		!rc && db->extra->acknowledged.suspect ? acknowledged(db, &at) : NULL;

	if (a && includes(a, a->suspect) && copies_frame(db, &at, a->suspect, w))
		return raise_alarm(db, op);
	return rc;
}
