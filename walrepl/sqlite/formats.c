/* See formats.h, which has the diagrams. */
#include "sqlite/formats.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "bytes.h"
#include "whole.h"

/* ---- the database file -------------------------------------------------------------------------- */

bool wrep_page_size_valid(uint32_t page_size)
{
	return page_size >= 512 && page_size <= 65536 && (page_size & (page_size - 1)) == 0;
}

uint32_t wrep_page1_page_size(const uint8_t *page1)
{
	uint16_t size = rlog_get_be16(page1 + 16);

	return size == 1 ? 65536 : size;
}

bool wrep_page1_is_wal(const uint8_t *page1)
{
	return page1[18] == 2 && page1[19] == 2;
}

uint32_t wrep_db_counter(const uint8_t *page1)
{
	return rlog_get_be32(page1 + 24);
}

bool wrep_db_header_parse(const uint8_t bytes[WREP_DB_HEADER_BYTES], uint32_t *page_size,
			  uint32_t *page_count)
{
	static const char magic[16] = "SQLite format 3";
	bool counted = wrep_db_counter(bytes) == rlog_get_be32(bytes + 92);

	*page_size = wrep_page1_page_size(bytes);
	*page_count = counted ? rlog_get_be32(bytes + 28) : 0;
	return memcmp(bytes, magic, sizeof magic) == 0 && wrep_page_size_valid(*page_size);
}

static const uint8_t fractions[] = {64, 32, 32};

bool wrep_db_header_is_usable(const uint8_t bytes[WREP_DB_HEADER_BYTES])
{
	return bytes[18] <= 2 && bytes[19] <= 2 && wrep_page1_page_size(bytes) - bytes[20] >= 480 &&
	       memcmp(bytes + 21, fractions, sizeof fractions) == 0;
}

bool wrep_db_header_is_foreign(const uint8_t *bytes)
{
	return wrep_first_bytes(bytes, WREP_MAGIC_BYTES, 0) == WREP_CONTENT_DATABASE &&
	       !memcmp(bytes + 21, fractions, sizeof fractions) && bytes[19] > 1 &&
	       !wrep_page1_is_wal(bytes);
}

static bool note_leaves(const uint8_t *trunk, uint32_t page_size, uint32_t page_count,
			uint8_t *leaves)
{
	const uint32_t count = rlog_get_be32(trunk + 4);

	if (count > page_size / 4 - 2)
		return false;
	for (size_t i = 0; i < count; i++) {
		const uint32_t pgno = rlog_get_be32(trunk + 8 + 4 * i);

		if (pgno < 2 || pgno > page_count)
			return false;
		leaves[pgno / 8] |= (uint8_t)(1U << pgno % 8);
	}
	return true;
}

static bool walk_freelist(int fd, uint32_t page_size, uint32_t page_count, uint8_t *page,
			  uint8_t *leaves)
{
	uint32_t trunk, size, count;

	if (rlog_read_exact(fd, page, page_size, 0) || !wrep_db_header_parse(page, &size, &count) ||
	    size != page_size || count != page_count)
		return false;
	trunk = rlog_get_be32(page + 32);
	for (uint32_t visited = 0; trunk; visited++) {
		if (visited == page_count || trunk > page_count ||
		    rlog_read_exact(fd, page, page_size, (uint64_t)(trunk - 1) * page_size) ||
		    !note_leaves(page, page_size, page_count, leaves))
			return false;
		trunk = rlog_get_be32(page);
	}
	return true;
}

uint8_t *wrep_db_free_leaves(int fd, uint32_t page_size, uint32_t page_count)
{
	uint8_t *leaves = calloc(page_count / 8 + 1, 1), *page = malloc(page_size);

	if (!leaves || !page || !walk_freelist(fd, page_size, page_count, page, leaves)) {
		free(leaves);
		leaves = NULL;
	}
	free(page);
	return leaves;
}

uint32_t wrep_lock_page(uint32_t page_size)
{
	return WREP_PENDING_BYTE / page_size + 1;
}

const char *wrep_kind_suffix(enum wrep_kind kind)
{
	static const char *const suffix[] = {"", "-wal", "-shm", "-journal"};

	assert(kind <= WREP_JOURNAL);
	return suffix[kind];
}

/* ---- the -wal ----------------------------------------------------------------------------------- */

#define WAL_MAGIC 0x377f0682u /* the lowest bit: big-endian checksums */
#define WAL_VERSION 3007000u

void wrep_wal_checksum(bool big_endian, const void *data, size_t len, uint32_t sum[2])
{
	const uint8_t *p = data;
	const uint8_t *end = p + len;
	bool swap = big_endian != (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__);
	uint32_t s1 = sum[0], s2 = sum[1];
	uint32_t x[2];

	assert(len % 8 == 0);
	if (swap) {
		for (; p < end; p += 8) {
			memcpy(x, p, 8);
			s1 += __builtin_bswap32(x[0]) + s2;
			s2 += __builtin_bswap32(x[1]) + s1;
		}
	} else {
		for (; p < end; p += 8) {
			memcpy(x, p, 8);
			s1 += x[0] + s2;
			s2 += x[1] + s1;
		}
	}
	sum[0] = s1;
	sum[1] = s2;
}

/* Are these the first bytes of a -wal? */
static bool wal_begins(const void *bytes, size_t len)
{
	return len >= 4 && (rlog_get_be32(bytes) & ~1u) == WAL_MAGIC;
}

bool wrep_wal_header_parse(const uint8_t bytes[WREP_WAL_HEADER_BYTES], struct wrep_wal_header *out)
{
	uint32_t magic = rlog_get_be32(bytes);

	if ((magic & ~1u) != WAL_MAGIC || rlog_get_be32(bytes + 4) != WAL_VERSION)
		return false;
	out->big_endian = (magic & 1) != 0;
	out->page_size = rlog_get_be32(bytes + 8);
	if (!wrep_page_size_valid(out->page_size))
		return false;
	out->checkpoint_seq = rlog_get_be32(bytes + 12);
	memcpy(out->salt, bytes + 16, sizeof(out->salt));
	out->sum[0] = out->sum[1] = 0;
	wrep_wal_checksum(out->big_endian, bytes, 24, out->sum);
	return out->sum[0] == rlog_get_be32(bytes + 24) && out->sum[1] == rlog_get_be32(bytes + 28);
}

bool wrep_wal_frame_parse(const struct wrep_wal_header *h, const uint32_t before[2],
			  const uint8_t bytes[WREP_FRAME_HEADER_BYTES], const uint8_t *page,
			  struct wrep_wal_frame *out)
{
	out->pgno = rlog_get_be32(bytes);
	out->page_count = rlog_get_be32(bytes + 4);
	if (out->pgno == 0 || memcmp(bytes + 8, h->salt, sizeof(h->salt)) != 0)
		return false;
	out->sum[0] = before[0];
	out->sum[1] = before[1];
	wrep_wal_checksum(h->big_endian, bytes, 8, out->sum);
	wrep_wal_checksum(h->big_endian, page, h->page_size, out->sum);
	return out->sum[0] == rlog_get_be32(bytes + 16) && out->sum[1] == rlog_get_be32(bytes + 20);
}

void wrep_wal_frame_header(const struct wrep_wal_header *h, uint32_t pgno, uint32_t page_count,
			   const uint32_t sum[2], uint8_t bytes[WREP_FRAME_HEADER_BYTES])
{
	rlog_put_be32(bytes, pgno);
	rlog_put_be32(bytes + 4, page_count);
	memcpy(bytes + 8, h->salt, sizeof(h->salt));
	rlog_put_be32(bytes + 16, sum[0]);
	rlog_put_be32(bytes + 20, sum[1]);
}

/* ---- the rollback journal ----------------------------------------------------------------------- */

static const uint8_t journal_magic[WREP_JOURNAL_MAGIC_BYTES] = {0xd9, 0xd5, 0x05, 0xf9,
								0x20, 0xa1, 0x63, 0xd7};

bool wrep_journal_begins(const void *bytes, size_t len)
{
	return len >= sizeof journal_magic && !memcmp(bytes, journal_magic, sizeof journal_magic);
}

int wrep_journal_read_hot(int fd)
{
	uint8_t head[sizeof journal_magic];
	const ssize_t got = rlog_read_some(fd, head, sizeof head, 0);

	return got < 0 ? -EIO : wrep_journal_begins(head, (size_t)got);
}

bool wrep_journal_fd_is_hot(int fd)
{
	return wrep_journal_read_hot(fd) > 0;
}

bool wrep_journal_header_parse(const uint8_t *bytes, size_t len, struct wrep_journal_header *h)
{
	if (len < WREP_JOURNAL_HEADER_BYTES)
		return false;
	*h = (struct wrep_journal_header){
		.records = rlog_get_be32(bytes + 8),
		.nonce = rlog_get_be32(bytes + 12),
		.page_count = rlog_get_be32(bytes + 16),
		.sector = rlog_get_be32(bytes + 20),
		.page_size = rlog_get_be32(bytes + 24),
	};
	return h->sector >= 32 && h->sector <= 65536 && !(h->sector & (h->sector - 1)) &&
	       wrep_page_size_valid(h->page_size);
}

int wrep_journal_read_header(int fd, uint64_t off, struct wrep_journal_header *h)
{
	uint8_t bytes[WREP_JOURNAL_HEADER_BYTES];
	const ssize_t got = rlog_read_some(fd, bytes, sizeof bytes, off);

	if (got < 0)
		return (int)got;
	return wrep_journal_begins(bytes, (size_t)got) &&
	       wrep_journal_header_parse(bytes, (size_t)got, h);
}

uint32_t wrep_journal_checksum(const uint8_t *page, uint32_t page_size, uint32_t nonce)
{
	for (int64_t i = (int64_t)page_size - 200; i > 0; i -= 200)
		nonce += page[i];
	return nonce;
}

/* The length of the path before `tail`, or 0. `room`: the bytes before `tail`. */
static uint32_t super_length(const uint8_t *tail, uint64_t room)
{
	const uint32_t len = rlog_get_be32(tail);

	if (memcmp(tail + 8, journal_magic, sizeof journal_magic) != 0)
		return 0;
	return len < WREP_SUPER_PATH_MAX && len <= room ? len : 0;
}

/* SQLite sums the bytes as `char`, whose sign depends on its build: WebAssembly differs from its host on ARM. */
static bool super_is_valid(const uint8_t *tail, const char *path, uint32_t len)
{
	const uint32_t stored = rlog_get_be32(tail + 4);
	uint32_t as_signed = 0, as_unsigned = 0;

	for (uint32_t i = 0; i < len; i++) {
		as_signed += (uint32_t)(int8_t)path[i];
		as_unsigned += (uint8_t)path[i];
	}
	return (stored == as_signed || stored == as_unsigned) && path[0] != '\0';
}

bool wrep_journal_ends_with_super(const uint8_t *bytes, size_t len)
{
	if (len < WREP_SUPER_TAIL_BYTES)
		return false;
	const uint8_t *tail = bytes + len - WREP_SUPER_TAIL_BYTES;
	const uint32_t path_len = super_length(tail, len - WREP_SUPER_TAIL_BYTES);

	return path_len && super_is_valid(tail, (const char *)tail - path_len, path_len);
}

static int read_super_before(int fd, uint64_t end, char path[WREP_SUPER_PATH_MAX])
{
	uint8_t tail[WREP_SUPER_TAIL_BYTES];
	uint32_t len;

	if (end < sizeof tail)
		return 0;
	if (rlog_read_exact(fd, tail, sizeof tail, end - sizeof tail))
		return -EIO;
	len = super_length(tail, end - sizeof tail);
	if (!len)
		return 0;
	if (rlog_read_exact(fd, path, len, end - sizeof tail - len))
		return -EIO;
	path[len] = '\0';
	return super_is_valid(tail, path, len);
}

int wrep_journal_read_super(int fd, char path[WREP_SUPER_PATH_MAX])
{
	struct stat st;

	return fstat(fd, &st) < 0 ? -EIO : read_super_before(fd, (uint64_t)st.st_size, path);
}

int wrep_journal_wrote_super(int fd, const uint8_t *bytes, size_t len, uint64_t off,
			     char path[WREP_SUPER_PATH_MAX])
{
	/* SQLite writes the magic by itself, and the kernel may split it. */
	if (len > sizeof journal_magic ||
	    memcmp(bytes, journal_magic + sizeof journal_magic - len, len) != 0)
		return 0;
	return read_super_before(fd, off + len, path);
}

bool wrep_journal_super(int fd, char path[WREP_SUPER_PATH_MAX])
{
	return wrep_journal_read_super(fd, path) > 0;
}

/* ---- telling a file by its first bytes ---------------------------------------------------------- */

#define INDEX_VERSION 3007000u /* of a wal-index, in the byte order of the machine */

enum wrep_content wrep_first_bytes(const void *bytes, size_t len, uint64_t off)
{
	static const char magic[WREP_MAGIC_BYTES] = "SQLite format 3";
	static const char zeros[WREP_JOURNAL_MAGIC_BYTES];
	uint32_t version;

	if (off || len < sizeof zeros)
		return WREP_CONTENT_OTHER;
	if (len >= sizeof magic && memcmp(bytes, magic, sizeof magic) == 0)
		return WREP_CONTENT_DATABASE;
	memcpy(&version, bytes, sizeof version);
	if (wal_begins(bytes, len) || wrep_journal_begins(bytes, len) || version == INDEX_VERSION)
		return WREP_CONTENT_SIDE_FILE;
	return memcmp(bytes, zeros, sizeof zeros) == 0 ? WREP_CONTENT_ZEROS : WREP_CONTENT_OTHER;
}
