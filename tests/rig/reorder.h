/* Stands for an engine that writes a -wal with other habits than SQLite's.
 *
 * It takes the writes of a SQLite that appends a frame's header and then its page. It collects the appended frames, cuts them
 * again, and passes the pieces on in another order. The file gets the same bytes, by the time that the commit frame's write
 * returns. One struct serves one connection's -wal.
 */
#ifndef TESTS_RIG_REORDER_H
#define TESTS_RIG_REORDER_H

#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#ifndef REORDER_REALLOC
#define REORDER_REALLOC realloc
#endif

struct reorder {
	uint32_t (*below)(uint32_t n); /* a random number */
	/* Writes all bytes. 0, or an error, which is passed on. */
	int (*write)(void *ctx, const uint8_t *bytes, size_t len, uint64_t off);
	void *ctx;
	/* Frames of a rolled-back transaction may count as written up to this offset. A commit frame has to come last there
	 * (docs/internals/invariants.md). */
	uint64_t leftovers_end;
	bool has_failed; /* the next transaction must not begin with the write that has failed */

	uint8_t *held; /* malloc'd */
	size_t held_bytes, frame_bytes;
	uint64_t held_off;
	uint64_t read_off; /* of the last read, if it may have been one of a whole frame */
};

enum { REORDER_HEADER = 24, REORDER_PIECES = 64 };

/* Where the piece ends that begins `at` bytes after the start of a frame. */
static inline size_t reorder_cut(const struct reorder *r, uint32_t style, size_t at)
{
	const size_t frame = at - at % r->frame_bytes;

	switch (style) {
	case 0:
		return frame + (at - frame < REORDER_HEADER ? REORDER_HEADER : r->frame_bytes);
	case 1:
		return frame + r->frame_bytes;
	case 2:
		return at + 1 + r->below(r->below(3) ? 2 * (uint32_t)r->frame_bytes : 30);
	default:
		return SIZE_MAX;
	}
}

/* Writes the held bytes [from, to). */
static inline int reorder_put(struct reorder *r, size_t from, size_t to)
{
	const uint32_t style = r->below(4), order = r->has_failed ? 0 : r->below(4);
	size_t cuts[REORDER_PIECES + 1] = {from}, turn[REORDER_PIECES];
	uint32_t count = 0;
	int rc = 0;

	for (; cuts[count] < to; count++) {
		const size_t end = reorder_cut(r, style, cuts[count]);
		const uint32_t place = order == 1 ? count - count % 2 /* a page before its header */
				       : order == 2 ? 0
				       : order == 3 ? r->below(count + 1)
						    : count;

		cuts[count + 1] = end < to && count + 1 < REORDER_PIECES ? end : to;
		memmove(turn + place + 1, turn + place, (count - place) * sizeof(*turn));
		turn[place] = count;
	}
	for (uint32_t i = 0; i < count && !rc; i++)
		rc = r->write(r->ctx, r->held + cuts[turn[i]], cuts[turn[i] + 1] - cuts[turn[i]],
			      r->held_off + cuts[turn[i]]);
	return rc;
}

/* Do the held bytes end with a whole commit frame? */
static inline bool reorder_holds_commit(const struct reorder *r)
{
	return r->held_bytes > REORDER_HEADER && r->held_bytes % r->frame_bytes == 0 &&
	       memcmp(r->held + r->held_bytes - r->frame_bytes + 4, "\0\0\0", 4) != 0;
}

/* Writes what is held. Call it before the file is synced, cut or unlocked. */
static inline int reorder_flush(struct reorder *r)
{
	const bool commits = reorder_holds_commit(r);
	const size_t bytes = r->held_bytes;
	const size_t last = commits && r->held_off < r->leftovers_end ? bytes - r->frame_bytes : 0;
	int rc;

	if (!bytes)
		return 0;
	r->held_bytes = 0;
	rc = reorder_put(r, 0, last);
	if (!rc)
		rc = reorder_put(r, last, bytes);
	r->has_failed = rc != 0;
	if (!commits && r->leftovers_end < r->held_off + bytes)
		r->leftovers_end = r->held_off + bytes;
	return rc;
}

/* Call it before a read. */
static inline int reorder_read(struct reorder *r, size_t len, uint64_t off)
{
	r->read_off = len % 512 == REORDER_HEADER ? off : 0;
	return reorder_flush(r);
}

static inline int reorder_write(struct reorder *r, const void *bytes, size_t len, uint64_t off)
{
	/* SQLite reads a frame before it rewrites its header. A sync cuts a padding frame. */
	const bool is_header = len == REORDER_HEADER && off != r->read_off && off % 512;
	const bool follows = r->held_bytes && off == r->held_off + r->held_bytes;
	const bool is_page = follows && len >= 512 && !(len & (len - 1)) &&
			     r->held_bytes % (len + REORDER_HEADER) == REORDER_HEADER;
	const int rc = is_page || (is_header && follows) ? 0 : reorder_flush(r);

	r->read_off = 0;
	if (rc || (!is_header && !is_page))
		return rc ? rc : r->write(r->ctx, bytes, len, off);
	if (!r->held_bytes)
		r->held_off = off;
	if (is_page || !r->frame_bytes)
		r->frame_bytes = len + REORDER_HEADER;
	// NOLINTNEXTLINE(bugprone-suspicious-realloc-usage): a failure ends the process
	r->held = REORDER_REALLOC(r->held, r->held_bytes + len);
	if (!r->held)
		abort();
	memcpy(r->held + r->held_bytes, bytes, len);
	r->held_bytes += len;
	return is_page && reorder_holds_commit(r) ? reorder_flush(r) : 0;
}

#endif
