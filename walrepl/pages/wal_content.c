/* The committed frames of a -wal: by position, page and content. capture.h declares the functions. */
#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "pages/capture.h"
#include "pages/inside.h"
#include "pages/pagesum.h"
#include "pages/wal_chain.h"
#include "sqlite/formats.h"
#include "whole.h"

int wrep_wal_content_position(struct wrep_capture *c, struct wrep_wal_position *out)
{
	int rc = wrep_wal_chain_load(&c->chain);

	memset(out, 0, sizeof(*out));
	if (rc != 0)
		return rc;
	if (c->chain.header_valid) {
		out->frame_count = c->chain.committed;
		out->page_size = c->chain.header.page_size;
		memcpy(out->salt, c->chain.header.salt, sizeof(out->salt));
	}
	return 0;
}

static size_t index_slot(const struct wrep_capture *c, uint32_t pgno, uint64_t hash)
{
	/* The hash is well mixed; the page number is its seed. */
	return (size_t)((hash ^ (uint64_t)pgno * UINT64_C(0x9e3779b97f4a7c15)) &
			(c->content.slot_count - 1));
}

static void index_frame(struct wrep_capture *c, uint32_t frame)
{
	const struct wrep_wal_chain_frame *f = &c->chain.frames[frame];
	size_t slot = index_slot(c, f->pgno, f->hash);

	while (c->content.slots[slot] != 0) {
		const struct wrep_wal_chain_frame *g = &c->chain.frames[c->content.slots[slot] - 1];

		if (g->pgno == f->pgno && g->hash == f->hash)
			return;
		slot = (slot + 1) & (c->content.slot_count - 1);
	}
	c->content.slots[slot] = frame + 1;
}

/* Index the frames committed since the last time. */
static int index_frames(struct wrep_capture *c)
{
	if (c->content.drops != c->chain.drops) {
		c->content.drops = c->chain.drops;
		c->content.indexed = 0;
		if (c->content.slots != NULL)
			memset(c->content.slots, 0,
			       c->content.slot_count * sizeof(*c->content.slots));
	}
	if (c->content.slots == NULL || (size_t)c->chain.committed * 2 >= c->content.slot_count) {
		size_t count = 1024;
		uint32_t *slots;

		while (count < (size_t)c->chain.committed * 4)
			count *= 2;
		slots = calloc(count, sizeof(*slots));
		if (slots == NULL)
			return -ENOMEM;
		free(c->content.slots);
		c->content.slots = slots;
		c->content.slot_count = count;
		c->content.indexed = 0;
	}
	assert(c->content.indexed <= c->chain.committed &&
	       c->chain.committed < c->content.slot_count);
	for (; c->content.indexed < c->chain.committed; c->content.indexed++)
		index_frame(c, c->content.indexed);
	return 0;
}

/* As wrep_wal_content_uncopied(), for the database file or the -wal itself. */
static uint32_t find_lacking(struct wrep_capture *c, int fd, const struct wrep_pagesum *sum)
{
	uint32_t page_size, page_count, uncopied = 0;
	uint8_t *page, *seen;

	if (wrep_wal_chain_load(&c->chain) != 0)
		return 1;
	if (c->chain.committed == 0 || sum->page_size != c->chain.header.page_size)
		return 0; /* an emptied database, or one of another page size: nothing of it counts */
	page_size = c->chain.header.page_size;
	page_count = c->chain.frames[c->chain.committed - 1].page_count;
	page = malloc(page_size);
	seen = calloc(page_count / 8 + 1, 1);
	if (page == NULL || seen == NULL)
		uncopied = 1;
	/* The -wal decides which image of a page is the newest. The replicated state cannot: if the files lag, it is ahead,
	 * and may be back at the content of an older frame. */
	for (uint32_t i = c->chain.committed; i > 0 && !uncopied; i--) {
		const struct wrep_wal_chain_frame *f = &c->chain.frames[i - 1];
		const uint64_t off = fd == c->chain.fd
					     ? wrep_wal_chain_offset(&c->chain, i) - page_size
					     : (uint64_t)(f->pgno - 1) * page_size;
		uint8_t bit = (uint8_t)(1u << f->pgno % 8);

		if (f->pgno > page_count || (seen[f->pgno / 8] & bit))
			continue; /* cut off, or not the newest */
		seen[f->pgno / 8] |= bit;
		if (rlog_read_exact(fd, page, page_size, off) ||
		    wrep_page_hash(f->pgno, page, page_size) != f->hash)
			uncopied = f->pgno;
	}
	free(page);
	free(seen);
	return uncopied;
}

uint32_t wrep_wal_content_uncopied(struct wrep_capture *c, int db_fd,
				   const struct wrep_pagesum *sum)
{
	return find_lacking(c, db_fd, sum);
}

bool wrep_wal_content_has_newest(struct wrep_capture *c, const struct wrep_pagesum *sum)
{
	return !find_lacking(c, c->chain.fd, sum);
}

bool wrep_wal_content_copied(struct wrep_capture *c, int db_fd, const struct wrep_pagesum *sum)
{
	return !wrep_wal_content_uncopied(c, db_fd, sum);
}

bool wrep_wal_content_matches(const struct wrep_capture *c, const uint8_t *bytes, uint64_t off)
{
	const struct wrep_wal_header *header = &c->chain.header;
	uint8_t expected[WREP_FRAME_HEADER_BYTES];
	const struct wrep_wal_chain_frame *f;
	uint64_t frame;

	if (off == 0)
		return memcmp(bytes, c->chain.header_bytes, WREP_WAL_HEADER_BYTES) == 0;
	frame = (off - WREP_WAL_HEADER_BYTES) / wrep_wal_frame_bytes(header->page_size);
	assert(frame < c->chain.committed);
	f = &c->chain.frames[frame];
	wrep_wal_frame_header(header, f->pgno, f->page_count, f->sum, expected);
	return memcmp(bytes, expected, sizeof(expected)) == 0 &&
	       wrep_page_hash(f->pgno, bytes + sizeof(expected), header->page_size) == f->hash;
}

int wrep_wal_content_find(struct wrep_capture *c, uint32_t page_size, const uint32_t *pgno,
			  uint32_t count, uint64_t *offset)
{
	uint32_t least = UINT32_MAX, most = 0;
	int rc = wrep_wal_chain_load(&c->chain);

	memset(offset, 0, count * sizeof(*offset));
	if (rc != 0 || c->chain.committed == 0 || c->chain.header.page_size != page_size)
		return rc;
	for (uint32_t k = 0; k < count; k++) {
		least = pgno[k] < least ? pgno[k] : least;
		most = pgno[k] > most ? pgno[k] : most;
	}
	for (uint32_t i = 0; i < c->chain.committed; i++) {
		if (c->chain.frames[i].pgno < least || c->chain.frames[i].pgno > most)
			continue;
		for (uint32_t k = 0; k < count; k++)
			if (c->chain.frames[i].pgno == pgno[k])
				offset[k] = wrep_wal_frame_offset(page_size, i) +
					    WREP_FRAME_HEADER_BYTES;
	}
	return 0;
}

/* The number, plus 1, of a committed frame with that content; or 0. The chain is loaded. */
static uint32_t frame_with(struct wrep_capture *c, uint32_t pgno, uint64_t hash)
{
	size_t slot;

	if (index_frames(c) != 0) {
		for (uint32_t i = 0; i < c->chain.committed; i++)
			if (c->chain.frames[i].pgno == pgno && c->chain.frames[i].hash == hash)
				return i + 1;
		return 0;
	}
	for (slot = index_slot(c, pgno, hash); c->content.slots[slot] != 0;
	     slot = (slot + 1) & (c->content.slot_count - 1)) {
		const struct wrep_wal_chain_frame *f = &c->chain.frames[c->content.slots[slot] - 1];

		if (f->pgno == pgno && f->hash == hash)
			return c->content.slots[slot];
	}
	return 0;
}

bool wrep_wal_content_holds(struct wrep_capture *c, uint32_t pgno, uint64_t hash)
{
	return wrep_wal_chain_load(&c->chain) == 0 && c->chain.committed != 0 &&
	       frame_with(c, pgno, hash) != 0;
}

int wrep_wal_content_read(struct wrep_capture *c, uint32_t pgno, struct wrep_frame_range range,
			  const struct wrep_pagesum *sum, void *page)
{
	int rc = wrep_wal_chain_load(&c->chain);
	const uint32_t page_size = c->chain.header.page_size;
	uint32_t end = 0; /* 1 + the frame */

	if (rc != 0 || range.first >= range.end || range.end > c->chain.committed)
		return rc != 0 ? rc : -ENOENT;
	if (sum && pgno <= sum->page_count)
		end = frame_with(c, pgno, sum->hash[pgno - 1]);
	if (end <= range.first || end > range.end)
		end = range.end;
	while (end > range.first && c->chain.frames[end - 1].pgno != pgno)
		end--;
	if (end == range.first)
		return -ENOENT;
	rc = rlog_read_exact(c->chain.fd, page, page_size,
			     wrep_wal_frame_offset(page_size, end - 1) + WREP_FRAME_HEADER_BYTES);
	if (rc != 0)
		return rc;
	return wrep_page_hash(pgno, page, page_size) == c->chain.frames[end - 1].hash ? 0 : -EIO;
}

bool wrep_wal_content_fits(struct wrep_capture *c, uint32_t page_count)
{
	if (wrep_wal_chain_load(&c->chain) != 0)
		return false;
	for (uint32_t i = c->chain.committed; i > 0; i--)
		if (c->chain.frames[i - 1].page_count != 0 &&
		    c->chain.frames[i - 1].page_count <= page_count)
			return true;
	return false;
}
