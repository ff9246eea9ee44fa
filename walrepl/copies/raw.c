/* See raw.h.
 *
 * The moment is that of the wal-index as it is read just after the transaction has begun, so it may be a commit later than
 * SQLite's own snapshot. That is safe. No checkpoint copies a frame beyond SQLite's snapshot, and the -wal starts over only when
 * all frames are copied. So the frames that were not copied at that moment stay, and no other page of the file changes.
 */
#include "copies/raw.h"

#include <assert.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <string.h>
#include "bytes.h"
#include "copies/connection.h"
#include "scope.h"
#include "sqlite/cipher.h"

#define SHM_REGION_BYTES 32768
#define ATTEMPTS 100

static int read_at(sqlite3_file *file, void *bytes, size_t len, uint64_t off)
{
	return file->pMethods->xRead(file, bytes, (int)len, (sqlite3_int64)off);
}

/* Has the database a format that SQLite refuses to read? */
static bool is_unreadable(const uint8_t *header)
{
	return wrep_db_header_is_foreign(header) && header[19] > 2 &&
	       wrep_page_size_valid(wrep_page1_page_size(header));
}

/* SQLite's handle of the -wal. NULL: the last transaction used none. */
static sqlite3_file *wal_of(sqlite3 *db, const uint8_t *header)
{
	sqlite3_file *side = NULL;

	sqlite3_file_control(db, "main", SQLITE_FCNTL_JOURNAL_POINTER, (void *)&side);
	return wrep_page1_is_wal(header) && side && side->pMethods ? side : NULL;
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
/* 1, 0 or -ENOMEM. */
static int is_encrypted(const struct wrep_raw *r, const uint8_t *header)
{
	if (!wrep_cipher_header_has_room(header))
		return 0;
	AUTO_FREE uint8_t *page = malloc(r->page_size);

	if (!page)
		return -ENOMEM;
	return !read_at(r->file, page, r->page_size, 0) &&
	       wrep_cipher_page1_is_encrypted(page, r->page_size);
}

/* Has SQLite read the schema's pages, and failed with `rc` only because it does not understand a definition there? */
static bool has_unknown_definition(sqlite3 *db, int rc)
{
	return rc == SQLITE_ERROR ||
	       (rc == SQLITE_CORRUPT && strstr(sqlite3_errmsg(db), "malformed database schema"));
}

int wrep_raw_open(struct wrep_raw **out, sqlite3 *db, char problem[WREP_PROBLEM_SIZE])
{
	uint8_t header[WREP_DB_HEADER_BYTES];
	struct wrep_raw r = {.db = db};
	int rc;

	*out = NULL;
	sqlite3_file_control(db, "main", SQLITE_FCNTL_FILE_POINTER, (void *)&r.file);
	if (!r.file || !r.file->pMethods || read_at(r.file, header, sizeof header, 0))
		return 0;
	r.page_size = wrep_page1_page_size(header);
	r.reserved_bytes = header[WREP_DB_RESERVED_AT];
	r.is_foreign = is_unreadable(header);
	rc = r.is_foreign ? 0 : is_encrypted(&r, header);
	if (rc < 0)
		return wrep_connection_fail(NULL, SQLITE_NOMEM, problem);
	if (rc) {
		rc = sqlite3_exec(db, "PRAGMA schema_version", NULL, NULL, NULL);
	} else if (!r.is_foreign) {
		rc = wrep_connection_ask(db, "SELECT 1 FROM sqlite_schema LIMIT 0", NULL, 0);
		if (rc == SQLITE_OK)
			return 0;
		r.is_dialect = has_unknown_definition(db, rc);
	}
	if (rc != SQLITE_OK && !r.is_dialect)
		return wrep_connection_fail(db, rc, problem);
	r.wal = wal_of(db, header);
	*out = malloc(sizeof r);
	if (!*out)
		return wrep_connection_fail(NULL, SQLITE_NOMEM, problem);
	**out = r;
	return 1;
}
// NOLINTEND(clang-analyzer-unix.Malloc)

bool wrep_raw_is_in_wal_mode(const struct wrep_raw *r)
{
	return r->wal;
}

/* Takes the uncopied frames and the page count from the wal-index. SQLITE_BUSY: it is changing, or has to be recovered. */
static int read_wal_index(struct wrep_raw *r)
{
	struct wrep_wal_index_head heads[2];
	volatile void *shm = NULL;
	const int rc = r->file->pMethods->xShmMap(r->file, 0, SHM_REGION_BYTES, 0, &shm);

	if (rc != SQLITE_OK || !shm)
		return rc == SQLITE_OK ? SQLITE_BUSY : rc;
	for (size_t i = 0; i < 2; i++) {
		memcpy(heads[i].bytes, (const void *)shm, sizeof heads[i].bytes);
		atomic_thread_fence(memory_order_seq_cst);
	}
	return !memcmp(&heads[0], &heads[1], sizeof heads[0]) &&
			       wrep_wal_index_uncopied(&heads[0], &r->frames, &r->page_count)
		       ? SQLITE_OK
		       : SQLITE_BUSY;
}

/* Takes the page count from the header or the file's size, where the wal-index names none. */
static int count_pages(struct wrep_raw *r, const uint8_t *header)
{
	sqlite3_int64 bytes = 0;
	uint32_t page_size;
	const int rc = r->file->pMethods->xFileSize(r->file, &bytes);

	wrep_db_header_parse(header, &page_size, &r->page_count);
	if (!r->page_count)
		r->page_count = (uint32_t)(((uint64_t)bytes + r->page_size - 1) / r->page_size);
	return rc;
}

/* Finds the page count and the frames, within the transaction. SQLITE_SCHEMA: it is no longer the database that was opened. */
static int measure(struct wrep_raw *r)
{
	uint8_t header[WREP_DB_HEADER_BYTES];
	int rc = read_at(r->file, header, sizeof header, 0);

	if (rc != SQLITE_OK)
		return rc;
	if (wal_of(r->db, header) != r->wal || wrep_page1_page_size(header) != r->page_size)
		return SQLITE_SCHEMA;
	if (r->wal)
		rc = read_wal_index(r);
	return rc != SQLITE_OK || r->page_count ? rc : count_pages(r, header);
}

int wrep_raw_begin(struct wrep_raw *r, char problem[WREP_PROBLEM_SIZE])
{
	int rc = SQLITE_BUSY;

	if (r->is_foreign) {
		rc = r->file->pMethods->xLock(r->file, SQLITE_LOCK_SHARED);
		rc = rc == SQLITE_OK ? measure(r) : rc;
	}
	for (int i = 0; i < ATTEMPTS && !r->is_foreign && rc == SQLITE_BUSY; i++) {
		rc = sqlite3_exec(r->db, "BEGIN; PRAGMA schema_version", NULL, NULL, NULL);
		if (rc != SQLITE_OK)
			return wrep_connection_fail(r->db, rc, problem);
		rc = measure(r);
		if (rc != SQLITE_OK)
			sqlite3_exec(r->db, "ROLLBACK", NULL, NULL, NULL);
	}
	return rc == SQLITE_OK ? 0 : wrep_connection_fail(NULL, rc, problem);
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
static int index_frames(struct wrep_raw *r)
{
	AUTO_FREE uint32_t *newest = calloc((size_t)r->page_count + 1, sizeof *newest);

	if (!newest)
		return SQLITE_NOMEM;
	for (uint32_t i = r->frames.first; i < r->frames.end; i++) {
		uint8_t pgno[4];
		const int rc =
			read_at(r->wal, pgno, sizeof pgno, wrep_wal_frame_offset(r->page_size, i));

		if (rc != SQLITE_OK)
			return rc;
		if (rlog_get_be32(pgno) <= r->page_count)
			newest[rlog_get_be32(pgno)] = i + 1;
	}
	r->newest = TAKE_POINTER(newest);
	return SQLITE_OK;
}
// NOLINTEND(clang-analyzer-unix.Malloc)

static int read_page(struct wrep_raw *r, uint32_t pgno, uint8_t *page)
{
	const uint32_t size = r->page_size;
	const int rc = r->newest ? SQLITE_OK : index_frames(r);

	if (rc != SQLITE_OK)
		return rc;
	if (!r->newest[pgno])
		return read_at(r->file, page, size, (uint64_t)(pgno - 1) * size);
	return read_at(r->wal, page, size,
		       wrep_wal_frame_offset(size, r->newest[pgno] - 1) + WREP_FRAME_HEADER_BYTES);
}

int wrep_raw_read(struct wrep_raw *r, uint32_t pgno, uint8_t *page, char problem[WREP_PROBLEM_SIZE])
{
	int rc;

	assert(pgno >= 1 && pgno <= r->page_count);
	rc = read_page(r, pgno, page);
	if (rc == SQLITE_IOERR_SHORT_READ) /* which fills the rest with zeros */
		rc = r->newest && pgno == wrep_lock_page(r->page_size) ? SQLITE_OK : SQLITE_CORRUPT;
	return rc == SQLITE_OK ? 0 : wrep_connection_fail(NULL, rc, problem);
}

void wrep_raw_close(struct wrep_raw *r)
{
	if (r)
		free(r->newest);
	free(r);
}
