/* See extents.h. The extents of one block of 4 KiB form a list in no order, and never overlap. */
#include "pages/extents.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include "array.h"
#include "pages/pagesum.h"
#include "whole.h"

struct wrep_extent {
	uint64_t hash; /* 0: its bytes were damaged before they could be hashed */
	uint32_t next;
	uint16_t at, len; /* within the block */
};

void wrep_piece_correct(const struct wrep_piece *piece, const struct wrep_piece *sound)
{
	const uint64_t from = MAX(piece->off, sound->off);
	const uint64_t to = MIN(piece->off + piece->len, sound->off + sound->len);

	if (from < to)
		memcpy(piece->bytes + (from - piece->off), sound->bytes + (from - sound->off),
		       to - from);
}

void wrep_page_uncache(int fd, uint64_t off, uint32_t size)
{
	/* The kernel drops only what lies wholly in the range, and caches in units of up to this size. */
	const uint64_t unit = 2U << 20, first = off / unit * unit;

	posix_fadvise(fd, (off_t)first, (off_t)((off + size - first + unit - 1) / unit * unit),
		      POSIX_FADV_DONTNEED);
}

static uint64_t block_of(uint64_t off)
{
	return off / WREP_EXTENT_BYTES + 1;
}

static uint64_t start_of(uint64_t block)
{
	return (block - 1) * WREP_EXTENT_BYTES;
}

static uint64_t hash_of(const uint8_t *bytes, size_t len, uint64_t off)
{
	return wrep_page_hash((uint32_t)block_of(off), bytes, len);
}

static uint32_t first_in(const struct wrep_extents *e, uint64_t block)
{
	const uint64_t *first = wrep_numbers_find(&e->blocks, block);

	return first ? (uint32_t)*first : 0;
}

void wrep_extents_clear(struct wrep_extents *e)
{
	wrep_numbers_clear(&e->blocks);
	free(e->all);
	memset(e, 0, sizeof *e);
}

/* Leaves no extent and only the failure, because a list that lacks a change may be wrong. */
static void give_up(struct wrep_extents *e)
{
	wrep_extents_clear(e);
	e->lacks_memory = true;
}

static void insert(struct wrep_extents *e, uint64_t off, size_t len, uint64_t hash)
{
	const struct wrep_extent extent = {hash, first_in(e, block_of(off)),
					   (uint16_t)(off % WREP_EXTENT_BYTES), (uint16_t)len};
	const uint32_t name = e->unused ? e->unused : (uint32_t)e->count + 1;

	if (e->lacks_memory || !name ||
	    rlog_array_reserve(&e->all, &e->capacity, MAX(name, 32), sizeof extent) ||
	    wrep_numbers_set(&e->blocks, block_of(off), name, 1)) {
		give_up(e);
		return;
	}
	if (e->unused)
		e->unused = e->all[name - 1].next;
	else
		e->count++;
	e->all[name - 1] = extent;
	e->end = MAX(e->end, off + len);
}

void wrep_extents_add(struct wrep_extents *e, const void *buf, size_t len, uint64_t off)
{
	for (size_t done = 0, part; done < len; done += part) {
		const uint64_t at = off + done;

		part = MIN(len - done, WREP_EXTENT_BYTES - at % WREP_EXTENT_BYTES);
		insert(e, at, part, hash_of((const uint8_t *)buf + done, part, at));
	}
}

/* Reads `own` until it has that hash. 0, -EBADMSG or -errno. */
static int read_extent(int fd, const struct wrep_piece *own, uint64_t hash)
{
	int rc = -EBADMSG;

	for (int i = 0; i < WREP_READS; i++) {
		const ssize_t got = rlog_read_some(fd, own->bytes, own->len, own->off);

		if (got == (ssize_t)own->len && hash_of(own->bytes, own->len, own->off) == hash)
			return 0;
		rc = got < 0 ? (int)got : rc;
		wrep_page_uncache(fd, own->off, (uint32_t)own->len);
	}
	return rc;
}

/* Takes an extent of `block` that overlaps [off, end) out of its list. False if there is none. */
static bool take(struct wrep_extents *e, uint64_t block, const uint64_t range[2],
		 struct wrep_extent *out)
{
	uint32_t previous = 0;

	for (uint32_t name = first_in(e, block); name; previous = name, name = out->next) {
		*out = e->all[name - 1];
		if (start_of(block) + out->at >= range[1] ||
		    start_of(block) + out->at + out->len <= range[0])
			continue;
		e->all[name - 1].next = e->unused;
		e->unused = name;
		if (previous)
			e->all[previous - 1].next = out->next;
		else if (wrep_numbers_set(&e->blocks, block, out->next, 1))
			give_up(e);
		return true;
	}
	return false;
}

void wrep_extents_forget(struct wrep_extents *e, int fd, uint64_t off, uint64_t end)
{
	uint8_t bytes[WREP_EXTENT_BYTES];
	struct wrep_extent x;

	for (uint64_t block = block_of(off); off < end && start_of(block) < MIN(end, e->end);
	     block++) {
		while (take(e, block, (const uint64_t[]){off, end}, &x)) {
			const uint64_t from = start_of(block) + x.at, to = from + x.len;
			const bool is_sound =
				(from >= off && to <= end) ||
				!read_extent(fd, &(struct wrep_piece){bytes, x.len, from}, x.hash);

			if (from < off)
				insert(e, from, off - from,
				       is_sound ? hash_of(bytes, off - from, from) : 0);
			if (to > end)
				insert(e, end, to - end,
				       is_sound ? hash_of(bytes + (end - from), to - end, end) : 0);
		}
	}
	if (end >= e->end)
		e->end = MIN(e->end, off);
}

int wrep_extents_write(struct wrep_extents *e, int fd, const void *buf, size_t len, uint64_t off)
{
	int rc;

	wrep_extents_forget(e, fd, off, off + len);
	rc = rlog_write_all(fd, buf, len, off);
	if (!rc)
		wrep_extents_add(e, buf, len, off);
	return rc;
}

int wrep_extents_check(struct wrep_extents *e, int fd, const struct wrep_piece *piece, size_t len)
{
	const uint64_t end = MIN(piece->off + len, e->end);
	uint8_t bytes[WREP_EXTENT_BYTES];

	for (uint64_t block = block_of(piece->off); start_of(block) < end; block++) {
		for (uint32_t name = first_in(e, block); name; name = e->all[name - 1].next) {
			const struct wrep_extent *x = &e->all[name - 1];
			const struct wrep_piece own = {bytes, x->len, start_of(block) + x->at};
			int rc;

			if (own.off >= end || own.off + own.len <= piece->off ||
			    (own.off >= piece->off &&
			     own.off + own.len <= piece->off + piece->len &&
			     hash_of(piece->bytes + (own.off - piece->off), own.len, own.off) ==
				     x->hash))
				continue;
			rc = read_extent(fd, &own, x->hash);
			e->has_found_damage |= rc == -EBADMSG;
			if (rc)
				return rc;
			wrep_piece_correct(piece, &own);
		}
	}
	return e->lacks_memory ? -ENOMEM : 0;
}

uint64_t wrep_extents_page_hash(const struct wrep_extents *e, uint32_t pgno)
{
	const uint32_t name = first_in(e, pgno);

	return name && e->all[name - 1].len == WREP_EXTENT_BYTES ? e->all[name - 1].hash : 0;
}
