/* What the overlay of a transaction leaves behind: how large the database is, and which pages differ. */
#include "txn/shape.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "array.h"
#include "base/report.h"
#include "db/db.h"
#include "pages/overlay.h"
#include "pages/pagesum.h"
#include "record/entry.h"
#include "sqlite/formats.h"
#include "whole.h"

static bool are_zeros(struct wrep_db *db, uint64_t off, size_t len) REQUIRES(db->lock)
{
	uint8_t *piece = malloc(len);
	bool zeros = piece &&
		     wrep_overlay_read(db->overlay, db->files[WREP_DB]->fd, piece, len, off) ==
			     (ssize_t)len &&
		     piece[0] == 0 && memcmp(piece, piece + 1, len - 1) == 0;

	free(piece);
	return zeros;
}

/* SQLite ignores what follows the last page, and a copy keeps it. But nobody appends to a database that SQLite has written, and
 * no entry carries the lock page. */
static bool may_have_trailer(struct wrep_db *db, uint32_t page_size) REQUIRES(db->lock)
{
	return wrep_overlay_size(db->overlay) / page_size + 1 != wrep_lock_page(page_size) &&
	       (db->state.is_copy || !wrep_db_holds_database(db) || wrep_overlay_holds(db->overlay, 0));
}

/* See SQLite's file format, 1.3. A file that shrinks is cut only after the commit, so the header's size
 * counts where it is valid, else that of the file. */
bool wrep_overlay_header_and_shape(struct wrep_db *db, uint8_t *head, uint32_t *page_size,
				   uint32_t *page_count, bool *whole)
{
	uint64_t file_size = wrep_overlay_size(db->overlay);
	uint32_t size, pages;

	*page_size = *page_count = 0;
	*whole = true;
	if (!file_size)
		return true;
	if (wrep_overlay_read(db->overlay, db->files[WREP_DB]->fd, head, WREP_DB_HEADER_BYTES, 0) !=
		    WREP_DB_HEADER_BYTES ||
	    !wrep_db_header_parse(head, &size, &pages) || file_size / size > UINT32_MAX)
		return false;
	*page_size = size;
	*page_count = (uint32_t)(file_size / size);
	/* With SQLITE_FCNTL_CHUNK_SIZE there may be a piece of a page behind the last one. */
	*whole = pages <= *page_count &&
		 (file_size % size == 0 ||
		  (pages && (may_have_trailer(db, size) || are_zeros(db, file_size / size * size, file_size % size))));
	if (pages && pages < *page_count)
		*page_count = pages;
	return true;
}

bool wrep_overlay_shape(struct wrep_db *db, uint32_t *page_size, uint32_t *page_count, bool *whole)
{
	uint8_t head[WREP_DB_HEADER_BYTES];

	return wrep_overlay_header_and_shape(db, head, page_size, page_count, whole);
}

bool wrep_overlay_has_magic(struct wrep_db *db)
{
	const int fd = db->files[WREP_DB]->fd;
	uint8_t head[WREP_MAGIC_BYTES];
	const ssize_t got = db->overlay ? wrep_overlay_read(db->overlay, fd, head, sizeof head, 0)
					: rlog_read_some(fd, head, sizeof head, 0);

	return got == sizeof head && wrep_first_bytes(head, sizeof head, 0) == WREP_CONTENT_DATABASE;
}

int wrep_admit_format(struct wrep_db *db, const uint8_t *head)
{
	const struct wrep_file *f = db->files[WREP_DB];
	uint8_t stored[WREP_DB_HEADER_BYTES];

	if (!wrep_db_header_is_foreign(head))
		return 0;
	wrep_logf(db->w, 'W',
		  "commit refused: dqlitefs cannot replicate SQLite's file format version %u/%u, such "
		  "as Turso's journal_mode=mvcc; %s database=%s",
		  head[18], head[19],
		  f && !rlog_read_exact(f->fd, stored, sizeof stored, 0) &&
				  wrep_db_header_is_foreign(stored)
			  ? "the database has that format already: copy it out with 'dqlitefs "
			    "export', run PRAGMA journal_mode=WAL on the copy, remove the original, "
			    "and import the copy"
			  : "the database keeps its format: use PRAGMA journal_mode=WAL",
		  db->name);
	return -EIO;
}

bool wrep_overlay_is_image(struct wrep_db *db)
{
	uint8_t head[WREP_DB_HEADER_BYTES];
	uint32_t page_size, page_count;
	bool whole;

	return wrep_overlay_shape(db, &page_size, &page_count, &whole) && whole &&
	       wrep_overlay_read(db->overlay, db->files[WREP_DB]->fd, head, sizeof head, 0) ==
		       sizeof head &&
	       wrep_db_header_is_usable(head);
}

uint32_t wrep_overlay_uncut_pages(const struct wrep_db *db, uint32_t page_size, uint32_t page_count)
{
	uint64_t kept;

	if (!page_count || page_size != db->state.sum.page_size)
		return page_count;
	kept = wrep_overlay_size(db->overlay) / page_size;
	if (kept > db->state.sum.page_count)
		kept = db->state.sum.page_count;
	return kept > page_count ? (uint32_t)kept : page_count;
}

void wrep_overlay_plain_shape(struct wrep_db *db, uint32_t *page_size, uint32_t *page_count,
			      uint16_t *tail)
{
	uint64_t size = wrep_overlay_size(db->overlay);

	*page_size = size ? WREP_PLAIN_PAGE_BYTES : 0;
	*page_count = (uint32_t)((size + WREP_PLAIN_PAGE_BYTES - 1) / WREP_PLAIN_PAGE_BYTES);
	*tail = (uint16_t)(size % WREP_PLAIN_PAGE_BYTES);
}

static bool writes_plain(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->txn.kind == WREP_TXN_PLAIN;
}

/* Does the checksum count that page? */
static bool is_counted(const struct wrep_db *db, uint32_t page_size, uint32_t pgno)
	REQUIRES(db->lock)
{
	const struct wrep_pagesum *sum = &db->state.sum;

	return sum->page_size == page_size && pgno <= sum->page_count && sum->hash[pgno - 1];
}

bool wrep_overlay_keeps_lock_page(struct wrep_db *db)
{
	uint32_t page_size, page_count;
	bool whole;

	return wrep_overlay_shape(db, &page_size, &page_count, &whole) && page_size &&
	       wrep_overlay_size(db->overlay) > WREP_PENDING_BYTE &&
	       is_counted(db, page_size, wrep_lock_page(page_size));
}

/* The page that the commit leaves out, or 0. A regular file that may become a database leaves a blank lock page as a hole. */
static uint32_t omitted_page(struct wrep_db *db, uint32_t page_size) REQUIRES(db->lock)
{
	const uint32_t pgno = wrep_lock_page(page_size);

	if (!writes_plain(db))
		return pgno;
	return wrep_overlay_size(db->overlay) >= (uint64_t)pgno * page_size &&
			       !is_counted(db, page_size, pgno) && wrep_overlay_has_magic(db) &&
			       are_zeros(db, (uint64_t)(pgno - 1) * page_size, page_size)
		       ? pgno
		       : 0;
}

static bool changes_kind(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->state.sum.page_count && db->state.plain != writes_plain(db);
}

/* Was the page of a regular file a hole before it was cut off, and has it come back as one? */
static bool stays_hole(const struct wrep_db *db, uint32_t page_size, uint32_t pgno)
	REQUIRES(db->lock)
{
	return db->state.plain && !is_counted(db, page_size, pgno) &&
	       !wrep_overlay_holds_page(db->overlay, (uint64_t)(pgno - 1) * page_size);
}

/* The lowest page >= `pgno` that the overlay may have changed; 0: none. The last one of a regular file or a copy always may: a cut
 * within it writes nothing, and what was behind counts as zeros then. When the file changes its kind, so may every page that the
 * checksum does not count yet. */
static uint32_t next_page(struct wrep_db *db, uint32_t page_size, uint32_t page_count,
			  uint32_t pgno) REQUIRES(db->lock)
{
	uint32_t next;

	if (changes_kind(db) && (pgno == 1 || !is_counted(db, page_size, pgno)))
		return pgno;
	next = wrep_overlay_next(db->overlay, page_size, pgno);
	while (writes_plain(db) && next && next < page_count && stays_hole(db, page_size, next))
		next = wrep_overlay_next(db->overlay, page_size, next + 1);
	if ((writes_plain(db) || db->txn.kind == WREP_TXN_COPY) && pgno <= page_count && (!next || next > page_count))
		next = page_count;
	if (!changes_kind(db))
		return next;
	while (pgno != next && is_counted(db, page_size, pgno))
		pgno++;
	return pgno;
}

/* `page`: room for one. */
static int hash_page(struct wrep_db *db, uint32_t page_size, uint32_t pgno, uint8_t *page,
		     uint64_t *hash) REQUIRES(db->lock)
{
	ssize_t got;

	*hash = wrep_overlay_known_hash(db->overlay, page_size, pgno);
	if (*hash)
		return 0;
	got = wrep_overlay_read(db->overlay, db->files[WREP_DB]->fd, page, page_size,
				(uint64_t)(pgno - 1) * page_size);
	if (got < 0)
		return (int)got;
	memset(page + got, 0, page_size - (size_t)got);
	*hash = wrep_page_hash(pgno, page, page_size);
	return 0;
}

/* The pages of the overlay that differ from the committed ones. */
int wrep_overlay_changes(struct wrep_db *db, uint32_t page_size, uint32_t page_count,
			 struct wrep_page_change **out, uint32_t *count)
{
	struct wrep_page_change *changes = NULL;
	uint32_t n = 0, pgno = 1;
	size_t capacity = 0;
	uint8_t *page = malloc(page_size);
	uint32_t lock_page = omitted_page(db, page_size);
	int rc = page ? 0 : -ENOMEM;

	assert(page_size && page_count);
	while (!rc && (pgno = next_page(db, page_size, page_count, pgno)) != 0 &&
	       pgno <= page_count) {
		uint64_t hash;

		rc = hash_page(db, page_size, pgno, page, &hash);
		if (rc)
			break;
		/* Page 1 tells the other nodes the journal mode of a new database. */
		if (pgno != lock_page &&
		    (!is_counted(db, page_size, pgno) || (pgno == 1 && changes_kind(db)) ||
		     db->state.sum.hash[pgno - 1] != hash)) {
			rc = rlog_array_reserve(&changes, &capacity, (size_t)n + 1,
						sizeof *changes);
			if (rc)
				break;
			assert(!n || changes[n - 1].pgno < pgno);
			changes[n++] = (struct wrep_page_change){pgno, hash};
		}
		if (pgno == UINT32_MAX)
			break;
		pgno++;
	}
	free(page);
	if (rc) {
		free(changes);
		return rc;
	}
	*out = changes;
	*count = n;
	return 0;
}

#define COMPARED_BYTES 4096u

bool wrep_overlay_restores(struct wrep_db *db)
{
	uint8_t shown[COMPARED_BYTES], held[COMPARED_BYTES];
	int fd = db->files[WREP_DB]->fd;
	uint32_t at = 1;
	struct stat st;

	if (db->local.half_applied || fstat(fd, &st) < 0 ||
	    (uint64_t)st.st_size != wrep_overlay_size(db->overlay))
		return false;
	for (; (at = wrep_overlay_next(db->overlay, COMPARED_BYTES, at)) != 0; at++) {
		uint64_t off = (uint64_t)(at - 1) * COMPARED_BYTES;
		ssize_t len = wrep_overlay_read(db->overlay, fd, shown, COMPARED_BYTES, off);

		if (len < 0 || rlog_read_some(fd, held, COMPARED_BYTES, off) != len ||
		    memcmp(shown, held, (size_t)len) != 0 || at == UINT32_MAX)
			return false;
	}
	return true;
}
