/* See wal_writes.h. A write is cut at the borders of the parts. A part counts once its pieces cover it. */
#include "pages/wal_writes.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "array.h"
#include "bytes.h"
#include "whole.h"

/* What is known of a frame. */
enum {
	HEADER = 1, /* has been written */
	PAGE = 2,
	BOTH = HEADER | PAGE,
	NEW_HEADER =
		4, /* has been written since the parts last made a frame that commits nothing */
	NEW_PAGE = 8,
	COMMIT = 16,  /* its header names a database size */
	SUM_DUE = 32, /* its checksum is left for later */
	DOUBT = 64,   /* its page may be that of a rolled-back frame, so another one may follow */
};

#define PIECES_MAX 65536u
#define SALT_AT 8u /* in a frame header; the checksum follows */

bool wrep_wal_frame_is_unsummed(const uint8_t header[WREP_FRAME_HEADER_BYTES])
{
	static const uint8_t zeros[WREP_FRAME_HEADER_BYTES - SALT_AT];

	return memcmp(header + SALT_AT, zeros, sizeof(zeros)) == 0 && rlog_get_be32(header) != 0;
}

static uint64_t start_of(const struct wrep_wal_writes *ws, uint64_t frame)
{
	return wrep_wal_frame_offset(ws->page_size, frame);
}

static unsigned flags_of(const struct wrep_wal_writes *ws, uint32_t frame)
{
	assert(frame >= ws->base);
	return frame - ws->base < ws->count ? ws->frames[frame - ws->base] : 0;
}

/* ---- pieces ------------------------------------------------------------------------------------ */

/* The index of the first piece that ends after `off`, or the number of pieces. */
static size_t piece_after(const struct wrep_wal_writes *ws, uint64_t off)
{
	size_t low = 0, high = ws->piece_count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;

		if (ws->pieces[middle].end > off)
			high = middle;
		else
			low = middle + 1;
	}
	return low;
}

/* Adds `piece` to those of `part`. 1: they cover it, and are forgotten; 0; -EFBIG; -ENOMEM. */
static int add_piece(struct wrep_wal_writes *ws, struct wrep_wal_piece part,
		     struct wrep_wal_piece piece)
{
	const size_t first = piece_after(ws, piece.off > part.off ? piece.off - 1 : part.off);
	size_t end = first, kept;

	while (end < ws->piece_count && ws->pieces[end].off <= MIN(piece.end, part.end - 1)) {
		piece.off = MIN(piece.off, ws->pieces[end].off);
		piece.end = MAX(piece.end, ws->pieces[end].end);
		end++;
	}
	kept = piece.off > part.off || piece.end < part.end;
	if (!kept && end == first)
		return 1;
	if (end == first && ws->piece_count == PIECES_MAX)
		return -EFBIG;
	if (rlog_array_reserve(&ws->pieces, &ws->piece_capacity, ws->piece_count + 1,
			       sizeof(piece)))
		return -ENOMEM;
	memmove(ws->pieces + first + kept, ws->pieces + end,
		(ws->piece_count - end) * sizeof(piece));
	ws->piece_count += kept - (end - first);
	if (kept)
		ws->pieces[first] = piece;
	return !kept;
}

/* The last byte before `end` that is in no piece of the unfinished part that ends there. */
static uint64_t last_gap(const struct wrep_wal_writes *ws, uint64_t end)
{
	const size_t i = piece_after(ws, end - 1);

	return (i < ws->piece_count && ws->pieces[i].end == end ? ws->pieces[i].off : end) - 1;
}

/* ---- the end of a transaction ------------------------------------------------------------------ */

void wrep_wal_writes_close(struct wrep_wal_writes *ws)
{
	free(ws->frames);
	free(ws->pieces);
}

static void forget_appended(struct wrep_wal_writes *ws)
{
	ws->appended = ws->base;
	ws->attempt++;
}

void wrep_wal_writes_abandon(struct wrep_wal_writes *ws)
{
	ws->left = MAX(ws->left, ws->whole);
	ws->whole = ws->base;
	ws->count = ws->piece_count = 0;
	ws->commit = ws->last_page = ws->lowest = ws->unpaired = 0;
	ws->has_failed = false;
	if (ws->appended != ws->base)
		forget_appended(ws);
}

void wrep_wal_writes_fail(struct wrep_wal_writes *ws, uint64_t off)
{
	ws->failed_off = off;
	ws->has_failed = true;
	forget_appended(ws);
}

bool wrep_wal_writes_is_retry(const struct wrep_wal_writes *ws, uint64_t off)
{
	return ws->has_failed && off == ws->failed_off && off > start_of(ws, ws->base);
}

void wrep_wal_writes_commit(struct wrep_wal_writes *ws, uint32_t frames)
{
	const size_t done = frames - ws->base;
	const size_t pieces = piece_after(ws, start_of(ws, frames));

	assert(frames > ws->base && done <= ws->count);
	memmove(ws->frames, ws->frames + done, ws->count - done);
	ws->count -= done;
	if (pieces)
		memmove(ws->pieces, ws->pieces + pieces,
			(ws->piece_count - pieces) * sizeof(*ws->pieces));
	ws->piece_count -= pieces;
	ws->base = ws->left = frames;
	ws->whole = MAX(ws->whole, frames);
	if (ws->commit <= frames)
		ws->commit = 0;
	ws->lowest = ws->unpaired = 0;
	forget_appended(ws);
}

void wrep_wal_writes_cut(struct wrep_wal_writes *ws, uint64_t size)
{
	uint32_t frames = ws->base;

	if (!ws->page_size || size >= start_of(ws, MAX(ws->base + ws->count, ws->left)))
		return;
	if (size > start_of(ws, frames))
		frames = (uint32_t)howmany(size - WREP_WAL_HEADER_BYTES,
					   wrep_wal_frame_bytes(ws->page_size));
	ws->count = MIN(ws->count, frames - ws->base);
	ws->piece_count = piece_after(ws, start_of(ws, frames));
	ws->whole = MIN(ws->whole, frames);
	ws->left = MIN(ws->left, frames);
	if (ws->commit > frames)
		ws->commit = 0;
	if (ws->appended > frames)
		forget_appended(ws);
}

/* Forgets everything if the daemon has applied a commit, or a generation with commits has ended. */
static void follow_chain(struct wrep_wal_writes *ws, const struct wrep_wal_chain *chain)
{
	if (ws->base != chain->committed || ws->page_size != chain->header.page_size ||
	    (ws->base && memcmp(ws->salt, chain->header.salt, sizeof(ws->salt)) != 0)) {
		ws->base = ws->whole = ws->left = chain->committed;
		ws->page_size = chain->header.page_size;
		wrep_wal_writes_abandon(ws);
	}
	memcpy(ws->salt, chain->header.salt, sizeof(ws->salt));
}

/* ---- the guess for streaming ------------------------------------------------------------------- */

/* Takes a frame for appended if its two parts come one after the other. */
static void follow_appends(struct wrep_wal_writes *ws, uint32_t frame, bool is_page)
{
	if (ws->unpaired != frame + 1 || ws->unpaired_is_page == is_page) {
		ws->unpaired = frame + 1;
		ws->unpaired_is_page = is_page;
		return;
	}
	ws->unpaired = 0;
	if (frame == ws->base && ws->appended > frame)
		ws->attempt++;
	if (frame <= ws->appended)
		ws->appended = frame + 1;
}

/* ---- parts ------------------------------------------------------------------------------------- */

/* Counts a page (1) or a header without a checksum (-1). An appended frame has one of each, in either order. */
static void count_spare_pages(struct wrep_wal_writes *ws, uint32_t frame, int pages)
{
	if (!ws->lowest || frame + 1 < ws->lowest) {
		ws->lowest = frame + 1;
		ws->spare_pages = 0;
	}
	if (frame + 1 == ws->lowest)
		ws->spare_pages += pages;
}

/* Gives `frame` the flags `now`, after one of its parts has been written. */
static void set_flags(struct wrep_wal_writes *ws, uint32_t frame, unsigned now)
{
	uint8_t *flags = &ws->frames[frame - ws->base];

	if ((now & (NEW_HEADER | NEW_PAGE | COMMIT)) == (NEW_HEADER | NEW_PAGE))
		now &= ~(unsigned)(NEW_HEADER | NEW_PAGE);
	ws->has_news |= frame + 1 == ws->commit || (*flags & BOTH) != BOTH;
	*flags = (uint8_t)now;
	while ((flags_of(ws, ws->whole) & BOTH) == BOTH)
		ws->whole++;
}

static void count_page(struct wrep_wal_writes *ws, uint32_t frame)
{
	set_flags(ws, frame, (flags_of(ws, frame) | PAGE | NEW_PAGE) & ~(unsigned)DOUBT);
	ws->last_page = frame + 1;
	count_spare_pages(ws, frame, 1);
	follow_appends(ws, frame, true);
}

/* Is the page of `frame` in doubt if a commit header replaces the header that it has? */
static bool leaves_doubt(const struct wrep_wal_writes *ws, uint32_t frame)
{
	const unsigned flags = flags_of(ws, frame);

	if (!(flags & COMMIT))
		return flags & HEADER;
	return flags & SUM_DUE ? ws->last_page != frame + 1 : flags & DOUBT;
}

/* 0, -EFBIG or -ENOMEM. */
static int count_header(struct wrep_wal_writes *ws, uint32_t frame, const uint8_t *header)
{
	const uint64_t start = start_of(ws, frame);
	const unsigned before = flags_of(ws, frame);
	const bool is_unsummed = wrep_wal_frame_is_unsummed(header);
	unsigned now =
		(before & (PAGE | NEW_PAGE)) | HEADER | NEW_HEADER | (is_unsummed ? SUM_DUE : 0);

	if (rlog_get_be32(header + 4) != 0) {
		now |= COMMIT | (leaves_doubt(ws, frame) ? DOUBT : 0);
		ws->defers = is_unsummed || (ws->defers && ws->commit == frame + 1);
		ws->commit = frame + 1;
	} else if (ws->commit == frame + 1) {
		ws->commit = 0;
	}
	if (ws->commit && (before & SUM_DUE) && !(flags_of(ws, ws->commit - 1) & SUM_DUE))
		ws->has_news = true;
	set_flags(ws, frame, now);
	if (is_unsummed)
		count_spare_pages(ws, frame, -1);
	else
		ws->lowest = 0;
	follow_appends(ws, frame, false);
	if (!is_unsummed || !(now & COMMIT))
		return 0;
	/* Only the salts and the checksum are missing. */
	return add_piece(ws, (struct wrep_wal_piece){start, start + WREP_FRAME_HEADER_BYTES},
			 (struct wrep_wal_piece){start, start + SALT_AT});
}

/* Adds what `w` writes of [off, end), which is a part. As add_piece(). */
static int add_to_part(struct wrep_wal_writes *ws, const struct wrep_wal_write *w, uint64_t off,
		       uint64_t end)
{
	const struct wrep_wal_piece piece = {MAX(off, w->off), MIN(end, wrep_wal_write_end(w))};

	return piece.off < piece.end ? add_piece(ws, (struct wrep_wal_piece){off, end}, piece) : 0;
}

static int add_to_frame(struct wrep_wal_writes *ws, int fd, const struct wrep_wal_write *w,
			uint32_t frame)
{
	const uint64_t start = start_of(ws, frame), page = start + WREP_FRAME_HEADER_BYTES;
	int rc = add_to_part(ws, w, start, page);

	if (rc == 1) {
		uint8_t header[WREP_FRAME_HEADER_BYTES] = {0};

		if ((w->off > start || wrep_wal_write_end(w) < page) &&
		    rlog_read_some(fd, header, sizeof(header), start) < 0)
			return -EIO;
		wrep_wal_write_overlay(w, header, start, sizeof(header));
		rc = count_header(ws, frame, header);
	}
	if (rc == 0)
		rc = add_to_part(ws, w, page, page + ws->page_size);
	if (rc == 1)
		count_page(ws, frame);
	return MIN(rc, 0);
}

int wrep_wal_writes_add(struct wrep_wal_writes *ws, const struct wrep_wal_chain *chain,
			const struct wrep_wal_write *w)
{
	const uint64_t frame_bytes = wrep_wal_frame_bytes(chain->header.page_size);
	uint64_t from, first, end;
	int rc = 0;

	follow_chain(ws, chain);
	if (ws->has_failed && !wrep_wal_writes_is_retry(ws, w->off))
		wrep_wal_writes_abandon(ws);
	ws->has_news = ws->has_failed;
	ws->has_failed = false;
	from = MAX(w->off, start_of(ws, ws->base));
	if (from >= wrep_wal_write_end(w))
		return 0;
	first = (from - WREP_WAL_HEADER_BYTES) / frame_bytes;
	end = (wrep_wal_write_end(w) - 1 - WREP_WAL_HEADER_BYTES) / frame_bytes + 1;
	if (end >= UINT32_MAX)
		return -EFBIG;
	if (end - ws->base > ws->count) {
		if (rlog_array_reserve(&ws->frames, &ws->capacity, end - ws->base, 1))
			return -ENOMEM;
		memset(ws->frames + ws->count, 0, end - ws->base - ws->count);
		ws->count = end - ws->base;
	}
	for (uint64_t frame = first; frame < end && !rc; frame++)
		rc = add_to_frame(ws, chain->fd, w, (uint32_t)frame);
	return rc;
}

/* ---- verdicts ---------------------------------------------------------------------------------- */

/* Does the page that `frame` has count for a commit header? */
static bool has_commit_page(const struct wrep_wal_writes *ws, uint32_t frame)
{
	const unsigned flags = flags_of(ws, frame);

	return (flags & NEW_PAGE) || ((flags & PAGE) && ws->last_page == frame + 1);
}

/* May the writer have replaced the page of `frame` or of an earlier one in place, since it last computed a checksum?
 *
 * Such a frame has got more pages than headers, whatever their order. The page of the last frame with a checksum counts too
 * if it follows its header. That changes no answer, because no replaced page lies behind that frame. */
static bool may_have_replaced(const struct wrep_wal_writes *ws, uint32_t frame)
{
	return ws->lowest && ws->lowest <= frame + 1 &&
	       (ws->spare_pages > 0 || (flags_of(ws, ws->lowest - 1) & DOUBT));
}

/* Judges a transaction that lacks only checksums. The frame `invalid` is its first that is not valid.
 *
 * A writer leaves checksums for later from the lowest page on that it has replaced in place. After a ROLLBACK TO a savepoint
 * before that page, SQLite before 3.50.2 also leaves out earlier ones, and never computes them. No recovery would find that
 * transaction. If it has one frame, the header of the next transaction would pass for its checksum. */
static int await_checksums(struct wrep_wal_writes *ws, uint32_t invalid)
{
	if (ws->commit == ws->base + 1)
		return -EBADMSG;
	if (!may_have_replaced(ws, invalid))
		return flags_of(ws, invalid) & SUM_DUE ? -EBADMSG : -EILSEQ;
	for (uint32_t frame = invalid; frame < ws->commit; frame++)
		ws->frames[frame - ws->base] |= SUM_DUE;
	return 0;
}

int wrep_wal_writes_judge(struct wrep_wal_writes *ws, const struct wrep_wal_chain *chain)
{
	const uint32_t invalid = chain->scanned, last = ws->commit - 1;

	if (!ws->has_news || ws->commit <= invalid || ws->whole < ws->commit ||
	    !has_commit_page(ws, last))
		return 0;
	if (flags_of(ws, last) & SUM_DUE)
		return await_checksums(ws, invalid);
	if (ws->defers && (flags_of(ws, invalid) & SUM_DUE))
		return 0;
	return invalid == last && (flags_of(ws, last) & DOUBT) ? 0 : -EILSEQ;
}

uint64_t wrep_wal_writes_gap(const struct wrep_wal_writes *ws, uint32_t frame, bool is_commit)
{
	const unsigned flags = flags_of(ws, frame);

	if (!is_commit && frame < ws->left)
		return 0;
	if (is_commit ? !has_commit_page(ws, frame) : !(flags & PAGE))
		return last_gap(ws, start_of(ws, (uint64_t)frame + 1));
	if (is_commit ? (flags & (COMMIT | SUM_DUE)) != COMMIT : !(flags & HEADER))
		return last_gap(ws, start_of(ws, frame) + WREP_FRAME_HEADER_BYTES);
	return 0;
}

bool wrep_wal_writes_end_before(const struct wrep_wal_writes *ws, uint64_t off)
{
	return off + 1 >= start_of(ws, MAX(ws->base + ws->count, ws->left));
}
