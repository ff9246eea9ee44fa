#include "copies/connection.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include "scope.h"
#include "sqlite/formats.h"
#include "whole.h"

#define BUSY_MS 30000
#define DESCRIPTORS "/proc/self/fd/"
#define BY_DESCRIPTOR "by-descriptor"
#define CALLED \
	"called" /* client data of a connection: the text of the placeholder that was called last */
#define NAME_SIZE 256 /* of a function, as in SQLite */

/* ---- placeholders -------------------------------------------------------------------------------- */

struct placeholder {
	sqlite3 *db;
	char text[NAME_SIZE + 16];
};

/* Makes a placeholder, which the connection owns. NULL without memory, or if it has that one already. */
static struct placeholder *add_placeholder(sqlite3 *db, const char *kind, const char *name)
{
	struct placeholder made = {.db = db}, *p;

	snprintf(made.text, sizeof(made.text), "%s %s", kind, name);
	p = sqlite3_get_clientdata(db, made.text) ? NULL : malloc(sizeof(*p));
	if (!p)
		return NULL;
	*p = made;
	return sqlite3_set_clientdata(db, made.text, p, free) == SQLITE_OK ? p : NULL;
}

static void note_call(struct placeholder *p)
{
	sqlite3_set_clientdata(p->db, CALLED, p->text, NULL);
}

static int compare(void *placeholder, int a_len, const void *a, int b_len, const void *b)
{
	note_call(placeholder);
	return 1; /* no row is found in its index, so a check ends soon */
}

static void call(sqlite3_context *context, int count, sqlite3_value **values)
{
	note_call(sqlite3_user_data(context));
	sqlite3_result_error_code(context, SQLITE_ERROR);
}

static void add_collation(void *ctx, sqlite3 *db, int encoding, const char *name)
{
	struct placeholder *p = add_placeholder(db, "collation", name);

	if (p)
		sqlite3_create_collation(db, name, encoding, p, compare);
}

/* Adds a placeholder for the function that the last error names, and returns whether it did. SQLite has no callback for
 * a missing function. All but the first of these texts are about a built-in function of the same name. */
static bool add_function(sqlite3 *db)
{
	static const char *const errors[] = {
		"unknown function: ",
		"wrong number of arguments to function ",
		"misuse of aggregate function ",
		"misuse of window function ",
	};
	const int flags = SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS;

	for (size_t i = 0; i < sizeof(errors) / sizeof(errors[0]); i++) {
		const char *at = strstr(sqlite3_errmsg(db), errors[i]);
		const char *end = at ? strrchr(at, '(') : NULL;
		char name[NAME_SIZE];
		struct placeholder *p;

		if (!end)
			continue;
		at += strlen(errors[i]);
		snprintf(name, sizeof(name), "%.*s", (int)(end - at), at);
		p = add_placeholder(db, "function", name);
		return p && sqlite3_create_function(db, name, -1, flags, p, call, NULL, NULL) ==
				    SQLITE_OK;
	}
	return false;
}

const char *wrep_connection_lacked(sqlite3 *db)
{
	return sqlite3_get_clientdata(db, CALLED);
}

/* ---- the connection ------------------------------------------------------------------------------ */

int wrep_connection_fail(sqlite3 *db, int rc, char problem[WREP_PROBLEM_SIZE])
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

/* Registers a copy of the default VFS that does not resolve the links in a path. SQLite does that once, and
 * opens the database and its side files by the result later. That would turn /proc/self/fd/N/NAME into a path
 * whose directories another user can swap. The last part is still opened with O_NOFOLLOW. */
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

/* Is the database in WAL mode, under a name that leaves no room for a -wal? Then no SQLite can write it. The probe has another
 * suffix, because a mount reacts to a lookup of the -wal. */
static bool lacks_room_for_wal(const char *path)
{
	char probe[PATH_MAX + sizeof "-wal"];
	uint8_t header[WREP_DB_HEADER_BYTES];
	AUTO_CLOSE int fd = -1;
	struct stat st;

	(void)snprintf(probe, sizeof probe, "%s~~~~", path);
	if (!lstat(probe, &st) || errno != ENAMETOOLONG)
		return false;
	fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW | O_NONBLOCK);
	return fd >= 0 && !rlog_read_exact(fd, header, sizeof header, 0) &&
	       wrep_page1_is_wal(header);
}

/* As sqlite3_open_v2(), but SQLite looks for no side file. */
static int open_immutable(const char *path, sqlite3 **db, int flags)
{
	sqlite3_str *text = sqlite3_str_new(NULL);
	char *uri;
	int rc;

	sqlite3_str_appendall(text, "file:");
	for (const char *at = path; *at; at++)
		sqlite3_str_appendf(text, "%%%02x", (unsigned char)*at);
	sqlite3_str_appendall(text, "?immutable=1");
	uri = sqlite3_str_finish(text);
	*db = NULL;
	rc = uri ? sqlite3_open_v2(uri, db, flags | SQLITE_OPEN_URI, vfs_for(path)) : SQLITE_NOMEM;
	sqlite3_free(uri);
	return rc;
}

int wrep_connection_open(const char *path, int flags, sqlite3 **db, char problem[WREP_PROBLEM_SIZE])
{
	int rc, rv;

	flags |= SQLITE_OPEN_EXRESCODE;
	rc = lacks_room_for_wal(path) ? open_immutable(path, db, flags)
				      : sqlite3_open_v2(path, db, flags, vfs_for(path));
	if (rc == SQLITE_OK) {
		sqlite3_busy_timeout(*db, BUSY_MS);
		sqlite3_collation_needed(*db, NULL, add_collation);
		return 0;
	}
	rv = wrep_connection_fail(*db, rc, problem);
	sqlite3_close(*db);
	*db = NULL;
	return rv;
}

int wrep_connection_ask(sqlite3 *db, const char *sql, char *out, size_t size)
{
	sqlite3_stmt *statement;
	const unsigned char *text;
	int rc;

	sqlite3_set_clientdata(db, CALLED, NULL, NULL);
	do
		rc = sqlite3_prepare_v2(db, sql, -1, &statement, NULL);
	while (rc != SQLITE_OK && add_function(db));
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
