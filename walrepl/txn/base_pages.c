/* See base_pages.h. */
#include "txn/base_pages.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/wrep.h"
#include "bytes.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "whole.h"

#define FIRST_TRUNK_AT 32 /* in the database header */
#define LEAVES_AT 8	  /* in a trunk page, after the next trunk and the count of leaves */

/* Reads the file, with its overlay if `as_written`. Bytes beyond the end read as zeros, as for SQLite. 0 or -errno. */
static int read_bytes(struct wrep_db *db, bool as_written, uint8_t *out, size_t len, uint64_t off)
	REQUIRES(db->lock)
{
	const int fd = db->files[WREP_DB]->fd;
	const ssize_t got = as_written && db->overlay
				    ? wrep_overlay_read(db->overlay, fd, out, len, off)
				    : rlog_read_some(fd, out, len, off);

	if (got < 0)
		return (int)got;
	memset(out + got, 0, len - (size_t)got);
	return 0;
}

static int matches(struct wrep_db *db, bool as_written, const uint8_t *bytes, size_t len,
		   uint64_t off) REQUIRES(db->lock)
{
	uint8_t found[4096];

	for (size_t done = 0; done < len; done += sizeof found) {
		const size_t part = len - done < sizeof found ? len - done : sizeof found;
		const int rc = read_bytes(db, as_written, found, part, off + done);

		if (rc || memcmp(found, bytes + done, part) != 0)
			return rc;
	}
	return 1;
}

int wrep_base_header(struct wrep_db *db, bool as_written, struct wrep_base_header *out)
{
	uint8_t bytes[WREP_DB_HEADER_BYTES];
	const int rc = read_bytes(db, as_written, bytes, sizeof bytes, 0);

	if (rc || !wrep_db_header_parse(bytes, &out->page_size, &out->page_count)) {
		*out = (struct wrep_base_header){0};
		return rc;
	}
	out->counter = wrep_db_counter(bytes);
	out->first_trunk = rlog_get_be32(bytes + FIRST_TRUNK_AT);
	return 1;
}

static bool is_damaged_at(struct wrep_db *db, uint64_t off) REQUIRES(db->lock)
{
	uint8_t byte;

	return !read_bytes(db, false, &byte, 1, off) &&
	       !db->w->up->base_is_sound(db, &byte, 1, off);
}

bool wrep_base_is_damaged(struct wrep_db *db, uint64_t off)
{
	return is_damaged_at(db, 0) || (off && is_damaged_at(db, off));
}

struct page_set {
	uint32_t first, last, count;
	uint8_t *bits;
};

static void set_remove(struct page_set *set, uint32_t pgno)
{
	const uint32_t at = pgno - set->first;

	if (pgno >= set->first && pgno <= set->last && (set->bits[at / 8] & 1U << at % 8)) {
		set->bits[at / 8] ^= 1U << at % 8;
		set->count--;
	}
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): it does not know AUTO_FREE

/* Are all these pages leaves of the freelist? The list of a damaged database may be a circle, which Brent's method finds. */
static int are_free(struct wrep_db *db, bool as_written, const struct wrep_base_header *h,
		    struct page_set *set) REQUIRES(db->lock)
{
	AUTO_FREE uint8_t *page = malloc(h->page_size);
	uint32_t trunk = h->first_trunk, marked = 0;

	if (!page)
		return -ENOMEM;
	for (uint64_t step = 1; set->count && trunk && trunk != marked; step++) {
		const int rc = read_bytes(db, as_written, page, h->page_size,
					  (uint64_t)(trunk - 1) * h->page_size);

		if (rc)
			return rc;
		for (uint32_t at = LEAVES_AT, left = rlog_get_be32(page + 4);
		     left && at < h->page_size; at += 4, left--)
			set_remove(set, rlog_get_be32(page + at));
		if (!(step & (step - 1)))
			marked = trunk;
		trunk = rlog_get_be32(page);
	}
	return !set->count;
}

/* Does the database have these bytes at `off`, or is that page free or beyond its end? SQLite journals a page before it
 * writes it, so the overlay (`as_written`) has the page only from an earlier transaction without a journal. */
static int holds_or_frees(struct wrep_db *db, bool as_written, const uint8_t *bytes, size_t len,
			  uint64_t off) REQUIRES(db->lock)
{
	struct wrep_base_header h;
	uint32_t pgno;
	int rc = matches(db, as_written, bytes, len, off);

	if (rc)
		return rc;
	rc = wrep_base_header(db, as_written, &h);
	if (rc <= 0)
		return rc;
	pgno = (uint32_t)(off / h.page_size) + 1;
	return (h.page_count && pgno > h.page_count)
		       ? 1
		       : are_free(db, as_written, &h,
				  &(struct page_set){pgno, pgno, 1, &(uint8_t){1}});
}

int wrep_base_holds(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
{
	const bool has_earlier = db->txn.kind == WREP_TXN_UNJOURNALED;
	const int rc = holds_or_frees(db, has_earlier, bytes, len, off);

	/* An earlier unjournaled transaction can also have become part of the journaled one. */
	return rc || has_earlier || !db->overlay ? rc : holds_or_frees(db, true, bytes, len, off);
}

static int changes_only_free_pages(struct wrep_db *db, const struct wrep_base_header *h)
	REQUIRES(db->lock)
{
	const uint64_t written = wrep_overlay_size(db->overlay) / h->page_size;
	const uint32_t last =
		h->page_count && h->page_count < written ? h->page_count : (uint32_t)written;
	AUTO_FREE uint8_t *bits = calloc(last / 8 + 1, 1);
	AUTO_FREE uint8_t *page = malloc(h->page_size);
	struct page_set changed = {.last = last, .bits = bits};

	if (!bits || !page)
		return -ENOMEM;
	if (!last || last < h->page_count)
		return 0;
	for (uint32_t pgno = wrep_overlay_next(db->overlay, h->page_size, 1); pgno && pgno <= last;
	     pgno = wrep_overlay_next(db->overlay, h->page_size, pgno + 1)) {
		const uint64_t off = (uint64_t)(pgno - 1) * h->page_size;
		int rc = read_bytes(db, true, page, h->page_size, off);

		if (!rc)
			rc = matches(db, false, page, h->page_size, off);
		if (rc < 0)
			return rc;
		bits[pgno / 8] |= !rc << pgno % 8;
		changed.count += !rc;
	}
	return are_free(db, false, h, &changed);
}

// NOLINTEND(clang-analyzer-unix.Malloc)

int wrep_base_is_restored(struct wrep_db *db)
{
	struct wrep_base_header h;
	const int rc = wrep_base_header(db, false, &h);

	if (rc <= 0)
		return rc ? rc : !wrep_overlay_size(db->overlay);
	return changes_only_free_pages(db, &h);
}
