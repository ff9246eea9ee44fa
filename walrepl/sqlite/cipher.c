/* See cipher.h. */
#include "sqlite/cipher.h"

#include <assert.h>
#include <stdlib.h>
#include "bytes.h"
#include "scope.h"
#include "whole.h"

#define VALUES 256U
#define CHI_SQUARED_MAX 700U /* random bytes give 255, with a standard deviation of 23 */
#define NONCE_BYTES 16U
#define PLAINTEXT_BYTES_MAX 112U
#define SCHEMA_SAMPLE_BYTES 384U

/* "Database File Format", section 1.6 */
#define LEAF_HEADER_BYTES 8U
#define INDEX_LEAF 10
#define TABLE_LEAF 13

bool wrep_cipher_looks_random(const uint8_t *bytes, size_t len)
{
	uint32_t counts[VALUES] = {0};
	uint64_t squares = 0;

	for (size_t i = 0; i < len; i++)
		counts[bytes[i]]++;
	for (size_t i = 0; i < VALUES; i++)
		squares += (uint64_t)counts[i] * counts[i];
	/* Pearson's chi-squared test. */
	return len >= VALUES && squares * VALUES <= (uint64_t)len * (len + CHI_SQUARED_MAX);
}

bool wrep_cipher_header_has_room(const uint8_t header[WREP_DB_HEADER_BYTES])
{
	uint32_t page_size, page_count;

	return header[WREP_DB_RESERVED_AT] >= NONCE_BYTES &&
	       wrep_db_header_parse(header, &page_size, &page_count) &&
	       wrep_db_header_is_usable(header);
}

/* Do the reserved bytes look like a nonce? SQLite itself leaves zeros there. */
static bool has_nonce(const uint8_t *reserved)
{
	unsigned zeros = 0;

	for (size_t i = 0; i < NONCE_BYTES; i++)
		zeros += !reserved[i];
	return zeros < NONCE_BYTES / 2;
}

bool wrep_cipher_page1_is_encrypted(const uint8_t *page, uint32_t page_size)
{
	uint32_t usable, from;

	if (!wrep_cipher_header_has_room(page) || wrep_page1_page_size(page) != page_size)
		return false;
	usable = page_size - page[WREP_DB_RESERVED_AT];
	/* A plain page 1 has SQL text at the end of its usable bytes, or zeros. */
	from = usable - SCHEMA_SAMPLE_BYTES;
	if (from < PLAINTEXT_BYTES_MAX)
		from = PLAINTEXT_BYTES_MAX;
	return has_nonce(page + usable) && wrep_cipher_looks_random(page + from, usable - from);
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
bool wrep_cipher_file_is_encrypted(int fd)
{
	uint8_t header[WREP_DB_HEADER_BYTES];
	AUTO_FREE uint8_t *page = NULL;
	uint32_t page_size;

	if (rlog_read_exact(fd, header, sizeof header, 0) || !wrep_cipher_header_has_room(header))
		return false;
	page_size = wrep_page1_page_size(header);
	page = malloc(page_size);
	return page && !rlog_read_exact(fd, page, page_size, 0) &&
	       wrep_cipher_page1_is_encrypted(page, page_size);
}
// NOLINTEND(clang-analyzer-unix.Malloc)

/* Is it a plain leaf page, which can be full of random or compressed values? Its content begins at its lowest cell. */
static bool is_full_leaf(const uint8_t *page, uint32_t usable)
{
	const uint32_t cells = rlog_get_be16(page + 3), content = rlog_get_be16(page + 5);
	uint32_t lowest = usable;

	if ((page[0] != TABLE_LEAF && page[0] != INDEX_LEAF) || rlog_get_be16(page + 1) ||
	    content >= usable || LEAF_HEADER_BYTES + 2 * cells > content)
		return false;
	for (size_t i = 0; i < cells; i++) {
		const uint32_t cell = rlog_get_be16(page + LEAF_HEADER_BYTES + 2 * i);

		lowest = cell < lowest ? cell : lowest;
	}
	return lowest == content;
}

bool wrep_cipher_page_is_encrypted(const uint8_t *page, uint32_t page_size, uint8_t reserved_bytes)
{
	const uint32_t usable = page_size - reserved_bytes;

	assert(reserved_bytes >= NONCE_BYTES);
	return has_nonce(page + usable) && wrep_cipher_looks_random(page, usable) &&
	       !is_full_leaf(page, usable);
}

bool wrep_cipher_shows_page_size(const uint8_t header[WREP_DB_HEADER_BYTES])
{
	return wrep_page_size_valid(wrep_page1_page_size(header)) &&
	       wrep_db_header_is_usable(header);
}
