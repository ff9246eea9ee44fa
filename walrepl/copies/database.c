/* Copies and checks of whole databases, by an SQLite that is an application like any other.
 *
 * In WAL mode the copy is of one read transaction, beside which everybody goes on. With a rollback journal a reader keeps
 * writers out, so there the locks are let go between the pieces; when somebody has written, SQLite begins again by
 * itself, and after some times the rest is copied without letting go.
 */
#include "copies.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "sqlite/formats.h"

#include <sqlite3.h>

#define BUSY_MS 30000
#define PIECE_PAGES 1024
#define RESTARTS 3
#define DESCRIPTORS "/proc/self/fd/"
#define BY_DESCRIPTOR "by-descriptor"

static int fail(sqlite3 *db, int rc, char problem[WREP_PROBLEM_SIZE])
{
	snprintf(problem, WREP_PROBLEM_SIZE, "%s", db ? sqlite3_errmsg(db) : sqlite3_errstr(rc));
	switch (rc & 0xff) {
	case SQLITE_BUSY:
	case SQLITE_LOCKED:
		return -EBUSY;
	case SQLITE_FULL:
		return -ENOSPC;
	case SQLITE_CORRUPT:
	case SQLITE_NOTADB:
		return -EUCLEAN;
	default:
		return -EIO;
	}
}

static int keep_path(sqlite3_vfs *vfs, const char *path, int size, char *out)
{
	(void)vfs;
	return snprintf(out, (size_t)size, "%s", path) < size ? SQLITE_OK : SQLITE_CANTOPEN;
}

/* SQLite resolves the links in a path once, and opens the database and its side files by the result later. That would turn
 * /proc/self/fd/N/NAME into a path whose directories another user can swap. This VFS is the default one without that step;
 * it opens the last part with O_NOFOLLOW, as the default one does. */
static void register_vfs(void)
{
	static sqlite3_vfs vfs;

	vfs = *sqlite3_vfs_find(NULL);
	vfs.zName = BY_DESCRIPTOR;
	vfs.xFullPathname = keep_path;
	sqlite3_vfs_register(&vfs, 0);
}

static const char *vfs_for(const char *path)
{
	static pthread_once_t once = PTHREAD_ONCE_INIT;

	if (strncmp(path, DESCRIPTORS, strlen(DESCRIPTORS)) != 0)
		return NULL;
	pthread_once(&once, register_vfs);
	return BY_DESCRIPTOR;
}

static int open_at(const char *path, int flags, sqlite3 **db, char problem[WREP_PROBLEM_SIZE])
{
	int rc = sqlite3_open_v2(path, db, flags | SQLITE_OPEN_EXRESCODE, vfs_for(path)), rv;

	if (rc == SQLITE_OK) {
		sqlite3_busy_timeout(*db, BUSY_MS);
		return 0;
	}
	rv = fail(*db, rc, problem);
	sqlite3_close(*db);
	*db = NULL;
	return rv;
}

/* The first column of the first row, as text. */
static int ask(sqlite3 *db, const char *sql, char *out, size_t size)
{
	sqlite3_stmt *statement;
	const unsigned char *text;
	int rc = sqlite3_prepare_v2(db, sql, -1, &statement, NULL);

	if (rc == SQLITE_OK)
		rc = sqlite3_step(statement);
	if (rc == SQLITE_ROW) {
		text = sqlite3_column_text(statement, 0);
		snprintf(out, size, "%s", text ? (const char *)text : "");
		rc = SQLITE_OK;
	}
	sqlite3_finalize(statement);
	return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* A number, as ask(). */
static int ask_number(sqlite3 *db, const char *sql, uint64_t *out)
{
	char text[24] = "";
	int rc = ask(db, sql, text, sizeof(text));

	*out = strtoull(text, NULL, 10);
	return rc;
}

int wrep_check_database(const char *path, char problem[WREP_PROBLEM_SIZE])
{
	char answer[WREP_PROBLEM_SIZE] = "";
	sqlite3 *db;
	int rc, rv = open_at(path, SQLITE_OPEN_READWRITE, &db, problem);

	if (rv)
		return rv;
	rc = ask(db, "PRAGMA integrity_check(1)", answer, sizeof(answer));
	if (rc != SQLITE_OK)
		rv = fail(db, rc, problem);
	sqlite3_close(db);
	if (!rv && strcmp(answer, "ok")) {
		memcpy(problem, answer, sizeof(answer));
		rv = -EUCLEAN;
	}
	return rv;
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
	int rc = ask(from, "PRAGMA journal_mode", mode, sizeof(mode)), end;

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

int wrep_copy_database(const char *from, const char *to, wrep_progress_fn *progress, void *ctx,
		       char problem[WREP_PROBLEM_SIZE])
{
	sqlite3 *source, *target;
	int rc, rv = open_at(from, SQLITE_OPEN_READWRITE, &source, problem);

	if (rv)
		return rv;
	rv = open_at(to, SQLITE_OPEN_READWRITE | SQLITE_OPEN_CREATE, &target, problem);
	if (!rv) {
		rc = copy(source, target, progress, ctx);
		if (rc != SQLITE_OK)
			rv = fail(sqlite3_errcode(target) != SQLITE_OK ? target : source, rc,
				  problem);
		rc = sqlite3_close(target);
		if (rc != SQLITE_OK && !rv)
			rv = fail(NULL, rc, problem);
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
	uint64_t size, page_size;
	bool keeps_out;
	int lock_fd; /* for that lock, until `db` is closed: with any descriptor go all locks that SQLite has */
};

int wrep_view_open(struct wrep_view **out, const char *path, char problem[WREP_PROBLEM_SIZE])
{
	struct wrep_view *v = calloc(1, sizeof(*v));
	char mode[16] = "";
	int rc, rv = v ? open_at(path, SQLITE_OPEN_READWRITE | SQLITE_OPEN_NOFOLLOW, &v->db,
				 problem)
		       : -ENOMEM;

	if (v)
		v->lock_fd = rv ? -1 : open(path, O_RDONLY | O_CLOEXEC);
	if (!rv && v->lock_fd < 0)
		rv = -errno;
	if (!rv) { /* it has its files open from now on, and no lock */
		rc = ask(v->db, "PRAGMA journal_mode", mode, sizeof(mode));
		rv = rc == SQLITE_OK ? 0 : fail(v->db, rc, problem);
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

	if (!v->keeps_out) {
		rc = sqlite3_exec(v->db, "BEGIN; PRAGMA schema_version", NULL, NULL, NULL);
		return rc == SQLITE_OK ? 0 : fail(v->db, rc, problem);
	}
	rv = lock(v, F_RDLCK);
	if (rv)
		snprintf(problem, WREP_PROBLEM_SIZE, "%s", strerror(-rv));
	return rv;
}

int wrep_view_begin(struct wrep_view *v, char problem[WREP_PROBLEM_SIZE])
{
	uint64_t pages = 0;
	char mode[16] = "";
	int rc = v->keeps_out ? sqlite3_exec(v->db, "BEGIN", NULL, NULL, NULL) : SQLITE_OK;

	if (rc == SQLITE_OK)
		rc = ask_number(v->db, "PRAGMA page_count", &pages);
	if (rc == SQLITE_OK)
		rc = ask_number(v->db, "PRAGMA page_size", &v->page_size);
	if (rc == SQLITE_OK)
		rc = ask(v->db, "PRAGMA journal_mode", mode, sizeof(mode));
	v->size = pages * v->page_size;
	if (rc == SQLITE_OK)
		rc = sqlite3_prepare_v2(v->db, "SELECT data FROM sqlite_dbpage ORDER BY pgno", -1,
					&v->pages, NULL);
	if (rc != SQLITE_OK)
		return fail(v->db, rc, problem);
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

bool wrep_view_keeps_writers_out(const struct wrep_view *v)
{
	return v->keeps_out;
}

int wrep_view_next(struct wrep_view *v, const void **page, size_t *len,
		   char problem[WREP_PROBLEM_SIZE])
{
	int rc = sqlite3_step(v->pages);

	*len = 0;
	if (rc == SQLITE_DONE)
		return 0;
	if (rc != SQLITE_ROW)
		return fail(v->db, rc, problem);
	*page = sqlite3_column_blob(v->pages, 0);
	*len = (size_t)sqlite3_column_bytes(v->pages, 0);
	return *page && *len == v->page_size ? 0 : fail(NULL, SQLITE_CORRUPT, problem);
}

void wrep_view_close(struct wrep_view *v)
{
	if (!v)
		return;
	sqlite3_finalize(v->pages);
	sqlite3_close(v->db);
	if (v->lock_fd >= 0)
		close(v->lock_fd);
	free(v);
}
