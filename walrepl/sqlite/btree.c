/* See btree.h. */
#include "sqlite/btree.h"

#include <stdlib.h>
#include <xxhash.h>
#include "bytes.h"
#include "scope.h"
#include "sqlite/formats.h"

/* Offsets in the header. */
#define RESERVED_BYTES_AT 20
#define SCHEMA_COOKIE_AT 40
#define ENCODING_AT 56

#define TABLE_INTERIOR 5
#define TABLE_LEAF 13
#define DEPTH_MAX 20 /* SQLite's BTCURSOR_MAX_DEPTH */
#define VARINT_BYTES_MAX 9

/* A walk through sqlite_schema. */
struct walk {
	const struct wrep_btree *tree;
	uint32_t usable_bytes; /* of a page */
	uint32_t reads_left;   /* no sound tree has a page twice */
	uint64_t hash;	       /* of the rows so far */
};

/* The page, malloc'd; NULL: there is none. */
static uint8_t *page_of(const struct wrep_btree *tree, uint32_t pgno)
{
	uint8_t *page = pgno && pgno <= tree->page_count ? malloc(tree->page_size) : NULL;

	if (!page || !tree->read(tree->ctx, pgno, page))
		return page;
	free(page);
	return NULL;
}

static uint8_t *visit(struct walk *walk, uint32_t pgno)
{
	if (!walk->reads_left)
		return NULL;
	walk->reads_left--;
	return page_of(walk->tree, pgno);
}

/* Reads the number at `*at`, and moves that behind it. False: it passes `end`. */
static bool take_varint(const uint8_t *page, uint32_t end, uint32_t *at, uint64_t *value)
{
	*value = 0;
	for (int i = 1; *at < end; i++) {
		const uint8_t byte = page[(*at)++];

		*value = i < VARINT_BYTES_MAX ? *value << 7 | (byte & 0x7fU) : *value << 8 | byte;
		if (i == VARINT_BYTES_MAX || byte < 0x80)
			return true;
	}
	return false;
}

/* How much of a row lies in its leaf. */
static uint32_t local_bytes(uint32_t usable_bytes, uint64_t row_bytes)
{
	const uint32_t most = usable_bytes - 35, least = (usable_bytes - 12) * 32 / 255 - 23;
	uint32_t bytes;

	if (row_bytes <= most)
		return (uint32_t)row_bytes;
	bytes = least + (uint32_t)((row_bytes - least) % (usable_bytes - 4));
	return bytes <= most ? bytes : least;
}

static bool hash_overflow(struct walk *walk, uint32_t pgno, uint64_t bytes_left)
{
	const uint32_t most = walk->usable_bytes - 4;

	while (bytes_left) {
		AUTO_FREE uint8_t *page = visit(walk, pgno);
		const uint32_t bytes = bytes_left < most ? (uint32_t)bytes_left : most;

		if (!page)
			return false;
		walk->hash = XXH3_64bits_withSeed(page + 4, bytes, walk->hash);
		bytes_left -= bytes;
		pgno = rlog_get_be32(page);
	}
	return true;
}

static bool hash_row(struct walk *walk, const uint8_t *page, uint32_t at)
{
	const uint32_t end = walk->usable_bytes;
	uint64_t row_bytes, rowid;
	uint32_t bytes;

	if (!take_varint(page, end, &at, &row_bytes) || !take_varint(page, end, &at, &rowid))
		return false;
	bytes = local_bytes(end, row_bytes);
	if (at + bytes + (bytes < row_bytes ? 4 : 0) > end)
		return false;
	walk->hash = XXH3_64bits_withSeed(page + at, bytes, walk->hash);
	return bytes == row_bytes ||
	       hash_overflow(walk, rlog_get_be32(page + at + bytes), row_bytes - bytes);
}

// NOLINTNEXTLINE(misc-no-recursion): DEPTH_MAX bounds it
static bool hash_rows(struct walk *walk, uint32_t pgno, unsigned depth)
{
	AUTO_FREE uint8_t *page = depth < DEPTH_MAX ? visit(walk, pgno) : NULL;
	const uint32_t head = pgno == 1 ? WREP_DB_HEADER_BYTES : 0;
	uint32_t pointers, cell_count;
	bool is_leaf;

	if (!page || (page[head] != TABLE_LEAF && page[head] != TABLE_INTERIOR))
		return false;
	is_leaf = page[head] == TABLE_LEAF;
	pointers = head + (is_leaf ? 8 : 12);
	cell_count = rlog_get_be16(page + head + 3);
	if (pointers + 2 * cell_count > walk->usable_bytes)
		return false;
	for (size_t i = 0; i < cell_count; i++) {
		const uint32_t at = rlog_get_be16(page + pointers + 2 * i);

		if (at + 4 > walk->usable_bytes)
			return false;
		if (is_leaf ? !hash_row(walk, page, at)
			    : !hash_rows(walk, rlog_get_be32(page + at), depth + 1))
			return false;
	}
	return is_leaf || hash_rows(walk, rlog_get_be32(page + head + 8), depth + 1);
}

/* Have both states the same schema? Compares rows, not pages: auto_vacuum moves those without a new cookie. */
static bool have_same_schema(const struct wrep_btree *a, const struct wrep_btree *b,
			     uint8_t reserved_bytes)
{
	struct walk of_a = {a, a->page_size - reserved_bytes, a->page_count, 0};
	struct walk of_b = {b, b->page_size - reserved_bytes, b->page_count, 0};

	return hash_rows(&of_a, 1, 0) && hash_rows(&of_b, 1, 0) && of_a.hash == of_b.hash;
}

/* Does the text encoding stay? A database without a schema has none yet. */
static bool keeps_encoding(const uint8_t *before, const uint8_t *after)
{
	const uint32_t encoding = rlog_get_be32(before + ENCODING_AT);

	return !encoding || encoding == rlog_get_be32(after + ENCODING_AT);
}

bool wrep_btree_continues(const struct wrep_btree *before, const struct wrep_btree *after)
{
	AUTO_FREE uint8_t *old = page_of(before, 1);
	AUTO_FREE uint8_t *new = page_of(after, 1);
	int32_t schema_changes;

	if (!old || !new || old[RESERVED_BYTES_AT] != new[RESERVED_BYTES_AT] ||
	    !keeps_encoding(old, new))
		return false;
	if (wrep_page1_is_wal(old) &&
	    (!wrep_page1_is_wal(new) || before->page_size != after->page_size))
		return false;
	/* An idle connection may know any earlier cookie. */
	schema_changes = (int32_t)(rlog_get_be32(new + SCHEMA_COOKIE_AT) -
				   rlog_get_be32(old + SCHEMA_COOKIE_AT));
	return schema_changes ? schema_changes > 0
			      : have_same_schema(before, after, old[RESERVED_BYTES_AT]);
}
