/* SQLite's file formats: the database file, the -wal and the rollback journal. Any thread. */
#ifndef WALREPL_SQLITE_FORMATS_H
#define WALREPL_SQLITE_FORMATS_H

#include <stddef.h>
#include <stdint.h>
#include "walrepl.h"

/* ---- the database file -------------------------------------------------------------------------- */

/* The bytes of a database file, its locks, and how the files beside it are called. Private to walrepl; any
 * thread.
 *
 * From SQLite's "Database File Format", section 1.3. Page 1 begins with a header of 100 bytes; numbers are
 * big-endian:
 *
 *    0  "SQLite format 3" and a zero byte          24  change counter
 *   16  u16 page size; 1 means 65,536              28  size of the database in pages, if 92 says
 *   18  format version for writing; 2: WAL             what 24 says
 *   19  format version for reading; 2: WAL         92  the change counter that 28 is as of
 *   32  first trunk page of the freelist
 *
 * A trunk page (section 1.5) has the number of the next one or 0, a count, and the numbers of so many leaf pages. The content
 * of a leaf page means nothing.
 *
 * SQLite's rollback-mode locks are on bytes of this file, from 1 GiB on (os.h). The page that holds them
 * is never written:
 *
 *   0x40000000  PENDING        0x40000001  RESERVED        0x40000002, 510 bytes: SHARED
 */

#define WREP_DB_HEADER_BYTES 100u
#define WREP_DB_RESERVED_AT 20u /* the number of reserved bytes at the end of each page */

#define WREP_PENDING_BYTE 0x40000000u
#define WREP_RESERVED_BYTE (WREP_PENDING_BYTE + 1)
#define WREP_SHARED_FIRST (WREP_PENDING_BYTE + 2) /* an EXCLUSIVE lock covers the same bytes */
#define WREP_SHARED_BYTES 510

/* Is this a page size that SQLite allows: a power of two from 512 to 65,536? */
bool wrep_page_size_valid(uint32_t page_size);
/* The page size that the first 18 bytes of page 1 name, valid or not. */
uint32_t wrep_page1_page_size(const uint8_t *page1);
/* Does page 1 say WAL? */
bool wrep_page1_is_wal(const uint8_t *page1);
uint32_t wrep_db_counter(const uint8_t *page1); /* the change counter */
/* Parses a database header. False: it is none. `*page_count` is 0 where the header has no valid one. */
bool wrep_db_header_parse(const uint8_t bytes[WREP_DB_HEADER_BYTES], uint32_t *page_size,
			  uint32_t *page_count);
/* Would SQLite read and write a database with this parsed header? See its file format, 1.3.3 to 1.3.5. */
bool wrep_db_header_is_usable(const uint8_t bytes[WREP_DB_HEADER_BYTES]);
/* Do the first 24 bytes of a database name another way to commit than a rollback journal or a -wal? The versions at offsets 18
 * and 19 tell ("Database File Format", 1.3.3). Turso's MVCC has 255, and SQLite's wal2 branch has 3. */
bool wrep_db_header_is_foreign(const uint8_t *bytes);

/* The leaf pages of the freelist of the database in `fd`, to be freed: page N is bit N % 8 of byte N / 8. NULL: the file has
 * another shape than the given one, it cannot be read, its freelist is malformed, or memory ran out. */
uint8_t *wrep_db_free_leaves(int fd, uint32_t page_size, uint32_t page_count);

/* The number of the page with the lock bytes, which SQLite never writes. */
uint32_t wrep_lock_page(uint32_t page_size);

/* The suffix of a database's file of `kind`: "" for WREP_DB, "-wal", "-shm" or "-journal". */
const char *wrep_kind_suffix(enum wrep_kind kind);

/* ---- the -wal ----------------------------------------------------------------------------------- */

/* The bytes of a -wal file. Private to walrepl.
 *
 * From SQLite's "Database File Format", section 4 ("The Write-Ahead Log"). All numbers are
 * big-endian. A 32-byte header (4.1), then frames, each a 24-byte header and a page:
 *
 *   WAL header                                   frame header
 *    0  magic 0x377f0682, or ..83 for             0  page number
 *       big-endian checksums                      4  pages of the database after the commit;
 *    4  version 3007000                              0 when not a commit frame
 *    8  page size                                 8  salt-1, salt-2, as in the WAL header
 *   12  checkpoint sequence                      16  checksum-1, checksum-2: running, over the first
 *   16  salt-1, salt-2                               24 bytes of the WAL header, then the first 8
 *   24  checksum-1, checksum-2 of the first 24       bytes and the page of every frame up to this
 *
 * A frame is valid when its salts and its checksum match; what follows an invalid frame is not part
 * of the log, however valid it looks. All functions here are pure; any thread.
 */

#define WREP_WAL_HEADER_BYTES 32u
#define WREP_FRAME_HEADER_BYTES 24u

struct wrep_wal_header {
	uint32_t page_size;
	bool big_endian; /* checksums read words as big-endian */
	uint32_t checkpoint_seq;
	uint8_t salt[8];
	uint32_t sum[2]; /* checksum of the header, where that of the first frame starts from */
};

struct wrep_wal_frame {
	uint32_t pgno;
	uint32_t page_count; /* not 0: a commit frame */
	uint32_t sum[2];     /* the running checksum behind this frame */
};

/* The frames [first, end) of a -wal, counted from 0. */
struct wrep_frame_range {
	uint32_t first, end;
};

/* The checksum of section 4.2 over `len` bytes, a multiple of 8, going on from `sum`. */
void wrep_wal_checksum(bool big_endian, const void *data, size_t len, uint32_t sum[2]);

/* Parses a WAL header. False: SQLite would not read a -wal with it. */
bool wrep_wal_header_parse(const uint8_t bytes[WREP_WAL_HEADER_BYTES], struct wrep_wal_header *out);

/* Parses a frame. False unless it is valid after a frame (or header) whose checksum was `before`.
 * The checksum costs some microseconds, so it is computed only when all else fits. */
bool wrep_wal_frame_parse(const struct wrep_wal_header *h, const uint32_t before[2],
			  const uint8_t bytes[WREP_FRAME_HEADER_BYTES], const uint8_t *page,
			  struct wrep_wal_frame *out);

/* The header of a frame whose running checksum is known. */
void wrep_wal_frame_header(const struct wrep_wal_header *h, uint32_t pgno, uint32_t page_count,
			   const uint32_t sum[2], uint8_t bytes[WREP_FRAME_HEADER_BYTES]);

static inline uint64_t wrep_wal_frame_bytes(uint32_t page_size)
{
	return (uint64_t)WREP_FRAME_HEADER_BYTES + page_size;
}

/* Where frame `index` (from 0) starts. */
static inline uint64_t wrep_wal_frame_offset(uint32_t page_size, uint64_t index)
{
	return WREP_WAL_HEADER_BYTES + index * wrep_wal_frame_bytes(page_size);
}

/* ---- the rollback journal ----------------------------------------------------------------------- */

/* The bytes of a rollback journal. Private to walrepl; any thread.
 *
 * From SQLite's "Database File Format", section 3. A journal begins with a header in a sector of its own, which
 * pages follow. It may go on with another header at the next sector, and so on. All numbers are big-endian.
 *
 *    0  magic, 8 bytes                            page record:
 *    8  records behind it, or -1: to the end         0  page number
 *   12  nonce of the checksums                       4  the page as it was
 *   16  pages of the database as it was             ..  checksum: the nonce, and every 200th byte
 *   20  sector size                                     of the page, from the end
 *   24  page size
 *
 * Where a page has several records, the first one counts. The first record that is not right ends it all.
 *
 * The journal of a transaction over several databases ends with the name of its super-journal (SQLite's
 * pager.c, writeSuperJournal()):
 *
 *    | u32 number of the lock page | path | u32 length of the path | u32 sum of its bytes | magic |
 */

#define WREP_JOURNAL_MAGIC_BYTES 8u
#define WREP_JOURNAL_HEADER_BYTES 28u

/* Are these the first bytes of a journal that holds something to roll back? SQLite ends a transaction by a
 * journal without them: removed, truncated, or zeroed at its start. */
bool wrep_journal_begins(const void *bytes, size_t len);
/* Does the journal begin with the magic, so that it holds something to roll back? False if it cannot be read. */
bool wrep_journal_fd_is_hot(int fd);
/* Does the journal begin with the magic? 1, 0, or -EIO if it cannot be read. */
int wrep_journal_read_hot(int fd);

struct wrep_journal_header {
	uint32_t records, nonce, page_count, sector, page_size;
};

/* The header at `off`. 1; 0: there is none, or not one of a journal that holds something; -errno. */
int wrep_journal_read_header(int fd, uint64_t off, struct wrep_journal_header *h);
/* Do the bytes begin with a header? Its magic is not checked: SQLite adds that when it syncs the journal. */
bool wrep_journal_header_parse(const uint8_t *bytes, size_t len, struct wrep_journal_header *h);
/* The checksum of a page record. */
uint32_t wrep_journal_checksum(const uint8_t *page, uint32_t page_size, uint32_t nonce);

#define WREP_SUPER_PATH_MAX 4096
#define WREP_SUPER_TAIL_BYTES 16u /* follow the path */
/* Do these last bytes of a -journal name a super-journal? */
bool wrep_journal_ends_with_super(const uint8_t *bytes, size_t len);
/* Reads the path of the super-journal that a -journal names, as its writer sees it. False: none, or unreadable. */
bool wrep_journal_super(int journal_fd, char path[WREP_SUPER_PATH_MAX]);
/* As wrep_journal_super(), but returns 1, 0, or -EIO if the journal cannot be read. */
int wrep_journal_read_super(int journal_fd, char path[WREP_SUPER_PATH_MAX]);
/* As wrep_journal_read_super(), for a name that the write of `bytes` at `off` has completed, even if old content follows. */
int wrep_journal_wrote_super(int journal_fd, const uint8_t *bytes, size_t len, uint64_t off,
			     char path[WREP_SUPER_PATH_MAX]);

/* ---- telling a file by its first bytes ---------------------------------------------------------- */

#define WREP_MAGIC_BYTES 16u /* a database is told by so many */

enum wrep_content {
	WREP_CONTENT_OTHER,
	WREP_CONTENT_DATABASE,	/* begins like one; what is encrypted does not */
	WREP_CONTENT_SIDE_FILE, /* a -wal, a -journal, or a -shm */
	WREP_CONTENT_ZEROS,	/* a -journal whose transaction has ended, or anything */
};

/* Classifies a file by its first write, of `len` bytes at `off`. */
enum wrep_content wrep_first_bytes(const void *bytes, size_t len, uint64_t off);

#endif
