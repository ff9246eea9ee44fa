/* Uncommitted pages over a database file.
 *
 * A write goes into a sparse temporary file at the same offsets, and a bit per 512-byte unit
 * says that the unit is there. A read takes each unit from the temporary file, from the database
 * file, or, where neither has it, as zeros:
 *
 *   0                    visible            base_size               size
 *   |--- database file ------|--- cut off -----|--- never existed -----|
 *   |        units written in the temporary file, anywhere             |
 *
 * `visible` is the smallest size the file has had since the overlay began: what a shrink cut off
 * reads as zeros when the file grows again, although the database file still holds it. Bytes of the
 * temporary file at or behind `size` are always zeros, so a unit written in part needs no care there.
 *
 * The temporary file begins in memory: to make one on the disk, and to remove it, costs a file system more than a small
 * transaction, or a small file, and may wait for its journal.
 *
 * On the disk, each write is hashed as it arrives, and each read is checked (extents.h). That also spares the commit from reading
 * all pages again, in one request that keeps its thread from other requests.
 */
#include "base/io.h"
#include "pages/overlay.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>
#include "base/holes.h"
#include "pages/extents.h"
#include "spare_inodes.h"

#define UNIT_BYTES 512u
#define WORD_BITS 64u
#define COPY_BYTES (256u << 10)
#define MEMORY_BYTES (64u << 10) /* more is on the disk */
#define HASHED_BYTES WREP_EXTENT_BYTES /* the page size of regular files, and SQLite's default */
#define PAGE_UNITS (HASHED_BYTES / UNIT_BYTES)

struct wrep_overlay {
	int fd;		    /* the temporary file */
	int dir_fd;	    /* the directory that it is to be made in; -1: it is there */
	uint64_t base_size; /* of the database file */
	uint64_t visible;   /* of the database file, how much still shows; <= base_size, <= size */
	uint64_t size;	    /* as the writer sees it */
	bool dirty;
	uint64_t *written; /* a bit per unit */
	size_t word_count;
	uint64_t unit_count; /* of those that are written */
	uint64_t page_count; /* of those of HASHED_BYTES with a written unit */
	_Atomic uint64_t *claims; /* or NULL */
	uint64_t claimed_bytes;	  /* its share of them */
	bool is_shared;		   /* the temporary file must not change any more */
	bool has_failed_read;
	wrep_overlay_check *check; /* or NULL */
	void *check_ctx;
	struct wrep_extents extents; /* of the temporary file, once that is on the disk */
};

/* ---- the bitmap -------------------------------------------------------------------------------- */

static bool unit_written(const struct wrep_overlay *o, uint64_t unit)
{
	uint64_t word = unit / WORD_BITS;

	return word < o->word_count && (o->written[word] >> unit % WORD_BITS & 1) != 0;
}

/* The first unit at or after `unit` that is written (or is not, for `value` false), at most `end`. */
static uint64_t next_unit(const struct wrep_overlay *o, uint64_t unit, uint64_t end, bool value)
{
	while (unit < end) {
		uint64_t word = unit / WORD_BITS;
		uint64_t bits;

		if (word >= o->word_count)
			return value ? end : unit;
		bits = value ? o->written[word] : ~o->written[word];
		bits &= UINT64_MAX << unit % WORD_BITS;
		if (bits != 0) {
			unit = word * WORD_BITS + (uint64_t)__builtin_ctzll(bits);
			return unit < end ? unit : end;
		}
		unit = (word + 1) * WORD_BITS;
	}
	return end;
}

/* Room for the bits of units below `units`. */
static int reserve_units(struct wrep_overlay *o, uint64_t units)
{
	uint64_t words = (units + WORD_BITS - 1) / WORD_BITS;
	uint64_t *written;

	if (words <= o->word_count)
		return 0;
	words += words / 2;
	written = reallocarray(o->written, words, sizeof(*written));
	if (written == NULL)
		return -ENOMEM;
	memset(written + o->word_count, 0, (words - o->word_count) * sizeof(*written));
	o->written = written;
	o->word_count = words;
	return 0;
}

/* How many pages have a written unit in this word of the bitmap. A page is one byte of it. */
static uint64_t pages_in(uint64_t word)
{
	_Static_assert(PAGE_UNITS == 8, "a byte for each page");
	word |= word >> 4;
	word |= word >> 2;
	word |= word >> 1;
	return (uint64_t)__builtin_popcountll(word & UINT64_C(0x0101010101010101));
}

static void set_word(struct wrep_overlay *o, uint64_t word, uint64_t bits)
{
	o->unit_count += (uint64_t)(__builtin_popcountll(bits) - __builtin_popcountll(o->written[word]));
	o->page_count += pages_in(bits) - pages_in(o->written[word]);
	o->written[word] = bits;
}

static void mark_units(struct wrep_overlay *o, uint64_t first, uint64_t end)
{
	for (uint64_t unit = first; unit < end;) {
		uint64_t bit = unit % WORD_BITS;
		uint64_t count = WORD_BITS - bit < end - unit ? WORD_BITS - bit : end - unit;
		uint64_t mask = count == WORD_BITS ? UINT64_MAX : (UINT64_C(1) << count) - 1;

		set_word(o, unit / WORD_BITS, o->written[unit / WORD_BITS] | mask << bit);
		unit += count;
	}
}

static void clear_units_from(struct wrep_overlay *o, uint64_t first)
{
	uint64_t mask = ~((UINT64_C(1) << first % WORD_BITS) - 1);

	for (uint64_t word = first / WORD_BITS; word < o->word_count; word++) {
		if (o->written[word] & mask)
			set_word(o, word, o->written[word] & ~mask);
		mask = UINT64_MAX;
	}
}

static int read_written(struct wrep_overlay *o, uint8_t *p, size_t len, uint64_t off)
{
	const int rc = rlog_read_padded(o->fd, p, len, off);

	return rc ? rc
		  : wrep_extents_check(&o->extents, o->fd, &(struct wrep_piece){p, len, off}, len);
}

static int write_temporary(struct wrep_overlay *o, const void *buf, size_t len, uint64_t off)
{
	return o->dir_fd < 0 ? wrep_extents_write(&o->extents, o->fd, buf, len, off)
			     : rlog_write_all(o->fd, buf, len, off);
}

/* As ftruncate(2). */
static int cut_temporary(struct wrep_overlay *o, uint64_t size)
{
	wrep_extents_forget(&o->extents, o->fd, size, UINT64_MAX);
	return ftruncate(o->fd, (off_t)size);
}

static int read_base(const struct wrep_overlay *o, int base_fd, uint8_t *p, size_t len,
		     uint64_t off)
{
	const int rc = rlog_read_padded(base_fd, p, len, off);

	return rc == 0 && o->check != NULL && !o->check(o->check_ctx, p, len, off) ? -EBADMSG : rc;
}

/* Read [off, off + len) as the writer sees it; it may reach behind the end: zeros there. */
static int read_range(struct wrep_overlay *o, int base_fd, uint8_t *p, size_t len, uint64_t off)
{
	uint64_t end = off + len;

	while (off < end) {
		uint64_t unit = off / UNIT_BYTES;
		uint64_t unit_end = (end + UNIT_BYTES - 1) / UNIT_BYTES;
		bool written = unit_written(o, unit);
		uint64_t stop = next_unit(o, unit, unit_end, !written) * UNIT_BYTES;
		size_t part;
		int rc = 0;

		if (stop > end)
			stop = end;
		if (!written && off < o->visible && stop > o->visible)
			stop = o->visible;
		part = (size_t)(stop - off);
		if (written)
			rc = read_written(o, p, part, off);
		else if (off < o->visible)
			rc = read_base(o, base_fd, p, part, off);
		else
			memset(p, 0, part);
		if (rc != 0)
			return rc;
		p += part;
		off = stop;
	}
	return 0;
}

/* ---- hashes ------------------------------------------------------------------------------------ */

/* Makes one extent of the page at `start`, if it is all written. */
static void join_extents(struct wrep_overlay *o, uint64_t start)
{
	const uint64_t end_unit = (start + HASHED_BYTES) / UNIT_BYTES;
	uint8_t whole[HASHED_BYTES];

	if (next_unit(o, start / UNIT_BYTES, end_unit, false) < end_unit ||
	    read_written(o, whole, sizeof(whole), start))
		return;
	wrep_extents_forget(&o->extents, o->fd, start, start + sizeof(whole));
	wrep_extents_add(&o->extents, whole, sizeof(whole), start);
}

uint64_t wrep_overlay_known_hash(const struct wrep_overlay *o, uint32_t page_size, uint32_t pgno)
{
	return page_size == HASHED_BYTES ? wrep_extents_page_hash(&o->extents, pgno) : 0;
}

bool wrep_overlay_is_damaged(const struct wrep_overlay *o)
{
	return o->extents.has_found_damage;
}

/* ---- public -------------------------------------------------------------------------------------- */

int wrep_overlay_open(struct wrep_overlay **out, int dir_fd, uint64_t base_size)
{
	struct wrep_overlay *o = calloc(1, sizeof(*o));

	if (o == NULL)
		return -ENOMEM;
	o->fd = memfd_create("overlay", MFD_CLOEXEC);
	if (o->fd < 0) {
		int rc = -errno;

		free(o);
		return rc;
	}
	o->dir_fd = dir_fd;
	o->base_size = o->visible = o->size = base_size;
	*out = o;
	return 0;
}

void wrep_overlay_close(struct wrep_overlay *o)
{
	if (o == NULL)
		return;
	if (o->claims)
		wrep_overlay_claim(o, o->claims, 0);
	close(o->fd);
	free(o->written);
	wrep_extents_clear(&o->extents);
	free(o);
}

void wrep_overlay_check_base(struct wrep_overlay *o, wrep_overlay_check *check, void *ctx)
{
	o->check = check;
	o->check_ctx = ctx;
}

uint64_t wrep_overlay_size(const struct wrep_overlay *o)
{
	return o->size;
}

bool wrep_overlay_dirty(const struct wrep_overlay *o)
{
	return o->dirty;
}

void wrep_overlay_touch(struct wrep_overlay *o)
{
	o->dirty = true;
}

bool wrep_overlay_holds(const struct wrep_overlay *o, uint64_t off)
{
	return unit_written(o, off / UNIT_BYTES);
}

uint64_t wrep_overlay_bytes_with(const struct wrep_overlay *o, size_t len, uint64_t off)
{
	uint64_t unit = off / UNIT_BYTES, end = len ? (off + len - 1) / UNIT_BYTES + 1 : unit;
	uint64_t units = o->unit_count;

	while (unit < end) {
		uint64_t free_from = next_unit(o, unit, end, false);

		unit = next_unit(o, free_from, end, true);
		units += unit - free_from;
	}
	return units * UNIT_BYTES;
}

bool wrep_overlay_holds_page(const struct wrep_overlay *o, uint64_t off)
{
	const uint64_t first = off / HASHED_BYTES * PAGE_UNITS;

	return next_unit(o, first, first + PAGE_UNITS, true) < first + PAGE_UNITS;
}

uint64_t wrep_overlay_page_bytes_with(const struct wrep_overlay *o, size_t len, uint64_t off)
{
	uint64_t pages = o->page_count;

	for (uint64_t at = off - off % HASHED_BYTES; len && at < off + len; at += HASHED_BYTES)
		pages += !wrep_overlay_holds_page(o, at);
	return pages * HASHED_BYTES;
}

void wrep_overlay_claim(struct wrep_overlay *o, _Atomic uint64_t *total, uint64_t bytes)
{
	atomic_fetch_add(total, bytes - o->claimed_bytes);
	o->claims = total;
	o->claimed_bytes = bytes;
}

uint64_t wrep_overlay_claimed_bytes(const struct wrep_overlay *o)
{
	return o->claimed_bytes;
}

/* Before a write of `len` bytes at `off`: does it still fit into memory? */
static int move_to_disk(struct wrep_overlay *o, size_t len, uint64_t off)
{
	const uint64_t end = o->word_count * WORD_BITS;
	uint8_t bytes[HASHED_BYTES];
	int fd, rc = 0;

	if (o->dir_fd < 0 || wrep_overlay_bytes_with(o, len, off) <= MEMORY_BYTES)
		return 0;
	fd = rlog_open_own(o->dir_fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC);
	if (fd < 0)
		return -errno;
	for (uint64_t unit = next_unit(o, 0, end, true), stop; unit < end && !rc;
	     unit = next_unit(o, stop, end, true)) {
		stop = next_unit(o, unit, (unit / PAGE_UNITS + 1) * PAGE_UNITS, false);
		rc = rlog_read_padded(o->fd, bytes, (stop - unit) * UNIT_BYTES, unit * UNIT_BYTES);
		if (!rc)
			rc = wrep_extents_write(&o->extents, fd, bytes, (stop - unit) * UNIT_BYTES,
						unit * UNIT_BYTES);
	}
	if (rc) {
		wrep_extents_clear(&o->extents);
		close(fd);
		return rc;
	}
	close(o->fd);
	o->fd = fd;
	o->dir_fd = -1;
	return 0;
}

/* A unit that is about to be written in part is first made whole in the temporary file. */
static int fill_unit(struct wrep_overlay *o, int base_fd, uint64_t unit)
{
	uint8_t bytes[UNIT_BYTES];
	int rc;

	if (unit_written(o, unit))
		return 0;
	rc = read_range(o, base_fd, bytes, sizeof(bytes), unit * UNIT_BYTES);
	return rc != 0 ? rc : write_temporary(o, bytes, sizeof(bytes), unit * UNIT_BYTES);
}

/* Does a read give these bytes anyway? */
static bool shows(struct wrep_overlay *o, int base_fd, const void *buf, size_t len, uint64_t off)
{
	void *seen = off + len <= o->size ? malloc(len) : NULL;
	bool same = seen && wrep_overlay_read(o, base_fd, seen, len, off) == (ssize_t)len &&
		    memcmp(seen, buf, len) == 0;

	free(seen);
	return same;
}

int wrep_overlay_write(struct wrep_overlay *o, int base_fd, const void *buf, size_t len,
		       uint64_t off)
{
	uint64_t end = off + len;
	uint64_t first = off / UNIT_BYTES;
	uint64_t last;
	int rc;

	if (len == 0)
		return 0;
	if (o->is_shared)
		return -EIO;
	if (end < off || end > INT64_MAX - UNIT_BYTES)
		return -EFBIG;
	last = (end - 1) / UNIT_BYTES;
	rc = reserve_units(o, last + 1);
	if (rc == 0)
		rc = move_to_disk(o, len, off);
	if (rc == 0 && off % UNIT_BYTES != 0)
		rc = fill_unit(o, base_fd, first);
	if (rc == 0 && end % UNIT_BYTES != 0 && (last != first || off % UNIT_BYTES == 0))
		rc = fill_unit(o, base_fd, last);
	if (rc == 0)
		rc = write_temporary(o, buf, len, off);
	if (rc != 0) {
		/* The bytes that came through behind the end must not show when the file grows. */
		if (end > o->size && cut_temporary(o, o->size) != 0)
			return -errno;
		/* On a full disk a rollback, which writes what is in the database file, gets through. */
		if ((rc == -ENOSPC || rc == -EDQUOT) && shows(o, base_fd, buf, len, off))
			return 0;
		return rc;
	}
	mark_units(o, first, last + 1);
	if (o->dir_fd < 0 && off % HASHED_BYTES && end / HASHED_BYTES > off / HASHED_BYTES)
		join_extents(o, off - off % HASHED_BYTES);
	o->dirty = true;
	if (end > o->size)
		o->size = end;
	return 0;
}

int wrep_overlay_truncate(struct wrep_overlay *o, uint64_t size)
{
	if (size > INT64_MAX - UNIT_BYTES)
		return -EFBIG;
	if (size == o->size)
		return 0;
	if (o->is_shared)
		return -EIO;
	if (size < o->size) {
		/* Cutting the temporary file keeps its bytes behind `size` zeros; no read may bring
		 * them back when the file grows again. */
		if (cut_temporary(o, size) != 0)
			return -errno;
		clear_units_from(o, (size + UNIT_BYTES - 1) / UNIT_BYTES);
		if (o->visible > size)
			o->visible = size;
	}
	o->size = size;
	o->dirty = true;
	return 0;
}

ssize_t wrep_overlay_read(struct wrep_overlay *o, int base_fd, void *buf, size_t len, uint64_t off)
{
	int rc;

	if (off >= o->size)
		return 0;
	if (len > o->size - off)
		len = (size_t)(o->size - off);
	if (len > SSIZE_MAX)
		len = SSIZE_MAX;
	rc = read_range(o, base_fd, buf, len, off);
	if (rc != 0)
		o->has_failed_read = true;
	return rc != 0 ? rc : (ssize_t)len;
}

int wrep_overlay_open_disk(const struct wrep_overlay *o)
{
	return o->dir_fd < 0 ? fcntl(o->fd, F_DUPFD_CLOEXEC, 0) : -1;
}

bool wrep_overlay_has_failed_read(const struct wrep_overlay *o)
{
	return o->has_failed_read;
}

uint32_t wrep_overlay_next(const struct wrep_overlay *o, uint32_t page_size, uint32_t pgno)
{
	uint64_t start = (uint64_t)(pgno > 0 ? pgno - 1 : 0) * page_size;
	uint64_t end_unit = (o->size + UNIT_BYTES - 1) / UNIT_BYTES;
	uint64_t cut_end = o->base_size < o->size ? o->base_size : o->size;
	uint64_t unit, found;

	if (start >= o->size)
		return 0;
	if (start >= o->visible && start < cut_end && start / page_size < UINT32_MAX)
		return (uint32_t)(start / page_size) + 1;
	unit = next_unit(o, start / UNIT_BYTES, end_unit, true);
	found = unit < end_unit ? unit * UNIT_BYTES : UINT64_MAX;
	/* Cut off by a shrink and back by a growth: zeros where the database file has content. */
	if (start < o->visible && o->visible < cut_end && o->visible < found)
		found = o->visible;
	if (found == UINT64_MAX || found / page_size >= UINT32_MAX)
		return 0;
	return (uint32_t)(found / page_size) + 1;
}

/* Give the database file its new size, and holes where it was cut and not written again. It is never cut to `visible`:
 * a page that came back unchanged is not in the log, so a crash must find it in the file. */
static int resize_base(const struct wrep_overlay *o, int base_fd)
{
	const uint64_t end = o->base_size < o->size ? o->base_size : o->size;
	const uint64_t end_unit = (end + UNIT_BYTES - 1) / UNIT_BYTES;
	int rc = 0;

	/* ext4 does the work of a truncation even if the size stays. */
	if (lseek(base_fd, 0, SEEK_END) != (off_t)o->size && ftruncate(base_fd, (off_t)o->size) != 0)
		return -errno;
	for (uint64_t off = o->visible; off < end && !rc;) {
		const uint64_t written = next_unit(o, off / UNIT_BYTES, end_unit, true);

		rc = wrep_holes_punch(base_fd, off, written < end_unit ? written * UNIT_BYTES : end);
		off = next_unit(o, written, end_unit, false) * UNIT_BYTES;
	}
	return rc;
}

static int copy_written(const struct wrep_overlay *o, int base_fd, uint8_t *bytes, size_t room)
{
	uint64_t end_unit = (o->size + UNIT_BYTES - 1) / UNIT_BYTES;
	uint64_t unit = next_unit(o, 0, end_unit, true);

	while (unit < end_unit) {
		uint64_t run = next_unit(o, unit, end_unit, false);
		uint64_t off = unit * UNIT_BYTES;
		uint64_t stop = run * UNIT_BYTES < o->size ? run * UNIT_BYTES : o->size;

		while (off < stop) {
			size_t part = stop - off < room ? (size_t)(stop - off) : room;
			int rc = rlog_read_padded(o->fd, bytes, part, off);

			if (rc == 0)
				rc = rlog_write_all(base_fd, bytes, part, off);
			if (rc != 0)
				return rc;
			off += part;
		}
		unit = next_unit(o, run, end_unit, true);
	}
	return 0;
}

int wrep_overlay_commit(struct wrep_overlay *o, int base_fd)
{
	/* What malloc() maps, and unmaps again, costs a small transaction as much as the rest. */
	const uint64_t written = o->unit_count * UNIT_BYTES;
	const bool small = written > 0 && written < COPY_BYTES;
	const size_t room = small ? (size_t)written : COPY_BYTES;
	uint8_t *bytes;
	int rc;

	if (!o->dirty)
		return 0;
	bytes = malloc(room);
	if (bytes == NULL)
		return -ENOMEM;
	rc = resize_base(o, base_fd);
	if (rc == 0)
		rc = copy_written(o, base_fd, bytes, room);
	free(bytes);
	if (rc == 0 && !o->is_shared && ftruncate(o->fd, 0) != 0)
		rc = -errno;
	if (rc != 0)
		return rc;
	clear_units_from(o, 0);
	wrep_extents_clear(&o->extents);
	o->base_size = o->visible = o->size;
	o->dirty = false;
	return 0;
}

int wrep_overlay_share(struct wrep_overlay *o)
{
	const uint64_t end_unit = (o->size + UNIT_BYTES - 1) / UNIT_BYTES;
	const int fd = next_unit(o, 0, end_unit, false) == end_unit ? fcntl(o->fd, F_DUPFD_CLOEXEC, 0)
								   : -1;

	o->is_shared |= fd >= 0;
	return fd;
}

int wrep_overlay_move(struct wrep_overlay *o, int base_fd)
{
	uint64_t left = o->unit_count * UNIT_BYTES < o->size ? o->unit_count * UNIT_BYTES : o->size;
	int rc;

	if (!o->is_shared || o->size <= WREP_SLICE_BYTES)
		return wrep_overlay_commit(o, base_fd);
	if (!left)
		return 0;
	/* The temporary file may end before the zeros of its last unit. */
	if (left == o->size && ftruncate(o->fd, (off_t)o->size) != 0)
		return -errno;
	/* All units are written but those that have moved, and the database file has these. */
	o->base_size = o->visible = o->size;
	o->check = NULL;
	wrep_extents_clear(&o->extents);
	rc = wrep_move_slice(o->fd, base_fd, 0, &left);
	clear_units_from(o, (left + UNIT_BYTES - 1) / UNIT_BYTES);
	return rc || !left ? rc : -EINPROGRESS;
}
