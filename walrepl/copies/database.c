/* Copies of whole databases, by an SQLite that is an application like any other.
 *
 * In WAL mode the copy is of one read transaction, beside which everybody goes on. With a rollback journal a reader keeps
 * writers out, so there the locks are let go between the pieces; when somebody has written, SQLite begins again by
 * itself, and after some times the rest is copied without letting go.
 *
 * SQLite's own copy would change bytes of the header that may be ciphertext. So an encrypted database is copied page by page, as
 * it is stored (raw.h), and so is one whose schema this SQLite cannot parse.
 */
#include "copies.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "copies/connection.h"
#include "copies/raw.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "whole.h"

#define PIECE_PAGES 1024
#define RESTARTS 3

/* A number, as wrep_connection_ask(). */
static int ask_number(sqlite3 *db, const char *sql, uint64_t *out)
{
	char text[24] = "";
	int rc = wrep_connection_ask(db, sql, text, sizeof(text));

	*out = strtoull(text, NULL, 10);
	return rc;
}

/* How long the source is, in bytes, as far as it is copied. */
static uint64_t copied(sqlite3_backup *backup, uint64_t page_size)
{
	return (uint64_t)(sqlite3_backup_pagecount(backup) - sqlite3_backup_remaining(backup)) *
	       page_size;
}

static int copy_pieces(sqlite3_backup *backup, uint64_t page_size, wrep_progress_fn *progress,
		       void *ctx)
{
	uint64_t before = 0, now;
	int rc, restarts = 0;

	do {
		rc = sqlite3_backup_step(backup, restarts < RESTARTS ? PIECE_PAGES : -1);
		now = copied(backup, page_size);
		restarts += now < before;
		before = now;
		if (progress)
			progress(ctx, now);
	} while (rc == SQLITE_OK);
	return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

static int copy(sqlite3 *from, sqlite3 *to, wrep_progress_fn *progress, void *ctx)
{
	char mode[16] = "";
	uint64_t page_size = 0;
	sqlite3_backup *backup;
	int rc = wrep_connection_ask(from, "PRAGMA journal_mode", mode, sizeof(mode)), end;

	if (rc == SQLITE_OK)
		rc = ask_number(from, "PRAGMA page_size", &page_size);
	/* What is copied counts when all of it is there, and is synced: by whoever wanted it. */
	if (rc == SQLITE_OK)
		rc = sqlite3_exec(to, "PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF", NULL, NULL,
				  NULL);
	if (rc == SQLITE_OK && !strcmp(mode, "wal"))
		rc = sqlite3_exec(from, "BEGIN; PRAGMA schema_version", NULL, NULL, NULL);
	if (rc != SQLITE_OK)
		return rc;
	backup = sqlite3_backup_init(to, "main", from, "main");
	if (!backup)
		return sqlite3_errcode(to);
	rc = copy_pieces(backup, page_size, progress, ctx);
	end = sqlite3_backup_finish(backup);
	return rc == SQLITE_OK ? end : rc;
}

static int write_failed(int error, char problem[WREP_PROBLEM_SIZE])
{
	snprintf(problem, WREP_PROBLEM_SIZE, "%s", strerror(-error));
	return error;
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
static int copy_raw(struct wrep_raw *from, const char *to, wrep_progress_fn *progress, void *ctx,
		    char problem[WREP_PROBLEM_SIZE])
{
	const uint64_t size = from->page_size;
	AUTO_FREE uint8_t *page = malloc(size);
	AUTO_CLOSE int fd = open(to, O_WRONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, 0644);
	int rv;

	if (fd < 0 || !page)
		return write_failed(fd < 0 ? -errno : -ENOMEM, problem);
	rv = wrep_raw_begin(from, problem);
	for (uint32_t done = 0; done < from->page_count && !rv; done++) {
		rv = wrep_raw_read(from, done + 1, page, problem);
		if (rv)
			return rv;
		rv = rlog_write_all(fd, page, size, done * size);
		if (rv)
			return write_failed(rv, problem);
		if (progress && done % PIECE_PAGES == 0)
			progress(ctx, done * size);
	}
	return rv || !close(TAKE_FD(fd)) ? rv : write_failed(-errno, problem);
}
// NOLINTEND(clang-analyzer-unix.Malloc)

int wrep_copy_database(const char *from, const char *to, wrep_progress_fn *progress, void *ctx,
		       char problem[WREP_PROBLEM_SIZE])
{
	sqlite3 *source, *target;
	struct wrep_raw *raw;
	int rc, rv = wrep_connection_open(from, SQLITE_OPEN_READWRITE, &source, problem);

	if (rv)
		return rv;
	rv = wrep_raw_open(&raw, source, problem);
	if (rv) {
		rv = raw ? copy_raw(raw, to, progress, ctx, problem) : rv;
		wrep_raw_close(raw);
		sqlite3_close(source);
		return rv;
	}
	rv = wrep_connection_open(to, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, &target, problem);
	if (!rv) {
		rc = copy(source, target, progress, ctx);
		if (rc != SQLITE_OK)
			rv = wrep_connection_fail(sqlite3_errcode(target) != SQLITE_OK ? target
										       : source,
						  rc, problem);
		rc = sqlite3_close(target);
		if (rc != SQLITE_OK && !rv)
			rv = wrep_connection_fail(NULL, rc, problem);
	}
	sqlite3_close(source);
	return rv;
}

/* ---- as of one moment, page by page -------------------------------------------------------------
 *
 * With a rollback journal SQLite looks for a -journal before it reads, and the kernel lets nobody look up a name in a
 * directory while another request there waits. So the moment is that of a lock alone, SHARED, which keeps writers out; the
 * transaction begins under it. In WAL mode a transaction looks up nothing.
 */

struct wrep_view {
	sqlite3 *db;
	sqlite3_stmt *pages;
	struct wrep_raw *raw; /* in place of `pages`, if the database is encrypted */
	uint8_t *raw_page;
	uint64_t size, page_size;
	uint64_t pages_bytes, position; /* `size` also counts the bytes behind the last page */
	char piece[512];		/* of those bytes */
	bool keeps_out;
	int lock_fd; /* for that lock, until `db` is closed: with any descriptor go all locks that SQLite has */
};

int wrep_view_open(struct wrep_view **out, const char *path, char problem[WREP_PROBLEM_SIZE])
{
	struct wrep_view *v = calloc(1, sizeof(*v));
	char mode[16] = "";
	int rc, rv = v ? wrep_connection_open(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOFOLLOW,
					      &v->db, problem)
		       : -ENOMEM;

	if (v)
		v->lock_fd = rv ? -1 : open(path, O_RDONLY | O_CLOEXEC);
	if (!rv && v->lock_fd < 0)
		rv = -errno;
	if (!rv)
		rv = wrep_raw_open(&v->raw, v->db, problem);
	if (rv > 0) { /* either way it has its files open from now on, and no lock */
		v->keeps_out = !wrep_raw_is_in_wal_mode(v->raw);
		v->raw_page = malloc(v->raw->page_size);
		rv = v->raw_page ? 0 : -ENOMEM;
	} else if (!rv) {
		rc = wrep_connection_ask(v->db, "PRAGMA journal_mode", mode, sizeof(mode));
		rv = rc == SQLITE_OK ? 0 : wrep_connection_fail(v->db, rc, problem);
		v->keeps_out = strcmp(mode, "wal") != 0;
	}
	if (rv) {
		wrep_view_close(v);
		v = NULL;
	}
	*out = v;
	return rv;
}

static int lock_bytes(const struct wrep_view *v, short type, off_t first, off_t count)
{
	struct flock bytes = {.l_type = type,
			      .l_whence = SEEK_SET,
			      .l_start = first,
			      .l_len = count};

	return fcntl(v->lock_fd, F_OFD_SETLK, &bytes) ? -errno : 0;
}

/* PENDING, too: a writer who has that waits until there are no readers, and lets in no new ones. So he and this program's
 * SQLite, which is to become one under this lock, would wait for each other. */
static int lock(const struct wrep_view *v, short type)
{
	int rv = lock_bytes(v, type, WREP_PENDING_BYTE, 1);

	return rv ? rv : lock_bytes(v, type, WREP_SHARED_FIRST, WREP_SHARED_BYTES);
}

int wrep_view_hold(struct wrep_view *v, char problem[WREP_PROBLEM_SIZE])
{
	int rc, rv;

	if (!v->keeps_out && v->raw)
		return wrep_raw_begin(v->raw, problem);
	if (!v->keeps_out) {
		rc = sqlite3_exec(v->db, "BEGIN; PRAGMA schema_version", NULL, NULL, NULL);
		return rc == SQLITE_OK ? 0 : wrep_connection_fail(v->db, rc, problem);
	}
	rv = lock(v, F_RDLCK);
	if (rv)
		snprintf(problem, WREP_PROBLEM_SIZE, "%s", strerror(-rv));
	return rv;
}

/* A copied file can have bytes behind its last page. Beside a -wal with frames they are pages of another version. */
static uint64_t size_with_trailer(const struct wrep_view *v)
{
	const char *wal = sqlite3_filename_wal(sqlite3_db_filename(v->db, "main"));
	struct stat st, side;

	if (fstat(v->lock_fd, &st) || (uint64_t)st.st_size <= v->pages_bytes ||
	    (!v->keeps_out && !stat(wal, &side) && side.st_size))
		return v->pages_bytes;
	return (uint64_t)st.st_size;
}

static int begin_raw(struct wrep_view *v, char problem[WREP_PROBLEM_SIZE])
{
	const int rv = v->keeps_out ? wrep_raw_begin(v->raw, problem) : 0;

	v->page_size = v->raw->page_size;
	v->pages_bytes = v->raw->page_count * v->page_size;
	v->size = size_with_trailer(v);
	return rv || !v->keeps_out ? rv : lock(v, F_UNLCK);
}

int wrep_view_begin(struct wrep_view *v, char problem[WREP_PROBLEM_SIZE])
{
	uint64_t pages = 0;
	char mode[16] = "";
	int rc;

	if (v->raw)
		return begin_raw(v, problem);
	rc = v->keeps_out ? sqlite3_exec(v->db, "BEGIN", NULL, NULL, NULL) : SQLITE_OK;
	if (rc == SQLITE_OK)
		rc = ask_number(v->db, "PRAGMA page_count", &pages);
	if (rc == SQLITE_OK)
		rc = ask_number(v->db, "PRAGMA page_size", &v->page_size);
	if (rc == SQLITE_OK)
		rc = wrep_connection_ask(v->db, "PRAGMA journal_mode", mode, sizeof(mode));
	v->pages_bytes = pages * v->page_size;
	v->size = size_with_trailer(v);
	if (rc == SQLITE_OK)
		rc = sqlite3_prepare_v2(v->db, "SELECT data FROM sqlite_dbpage ORDER BY pgno", -1,
					&v->pages, NULL);
	if (rc != SQLITE_OK)
		return wrep_connection_fail(v->db, rc, problem);
	if (!v->keeps_out)
		return 0;
	if (!strcmp(mode, "wal")) { /* where that lock keeps out nobody */
		snprintf(problem, WREP_PROBLEM_SIZE, "its journal mode has just changed");
		return -EAGAIN;
	}
	return lock(v, F_UNLCK); /* SQLite has its own */
}

uint64_t wrep_view_size(const struct wrep_view *v)
{
	return v->size;
}

static int read_trailer(struct wrep_view *v, size_t *len, char problem[WREP_PROBLEM_SIZE])
{
	const uint64_t left = v->size - v->position;

	*len = left < sizeof(v->piece) ? (size_t)left : sizeof(v->piece);
	memset(v->piece, 0, *len); /* a checkpoint may cut the file meanwhile */
	if (*len && pread(v->lock_fd, v->piece, *len, (off_t)v->position) < 0)
		return wrep_connection_fail(NULL, SQLITE_IOERR, problem);
	v->position += *len;
	return 0;
}

int wrep_view_next(struct wrep_view *v, const void **page, size_t *len,
		   char problem[WREP_PROBLEM_SIZE])
{
	int rc;

	if (v->position >= v->pages_bytes) {
		*page = v->piece;
		return read_trailer(v, len, problem);
	}
	v->position += v->page_size;
	if (v->raw) {
		*page = v->raw_page;
		*len = v->page_size;
		return wrep_raw_read(v->raw, (uint32_t)(v->position / v->page_size), v->raw_page,
				     problem);
	}
	rc = sqlite3_step(v->pages);
	*len = 0;
	if (rc == SQLITE_DONE)
		return 0;
	if (rc != SQLITE_ROW)
		return wrep_connection_fail(v->db, rc, problem);
	*page = sqlite3_column_blob(v->pages, 0);
	*len = (size_t)sqlite3_column_bytes(v->pages, 0);
	return *page && *len == v->page_size ? 0
					     : wrep_connection_fail(NULL, SQLITE_CORRUPT, problem);
}

void wrep_view_close(struct wrep_view *v)
{
	if (!v)
		return;
	sqlite3_finalize(v->pages);
	wrep_raw_close(v->raw);
	free(v->raw_page);
	sqlite3_close(v->db);
	if (v->lock_fd >= 0)
		close(v->lock_fd);
	free(v);
}
