/* sqlite/formats.c: what the first write to an empty file says about it. The files are SQLite's own. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <sqlite3.h>

#include "sqlite/formats.h"

#define PATH_SIZE 64

/* What that file begins with, as one write of `len` bytes would say. */
static enum wrep_content content(const char *db, const char *suffix, size_t len)
{
	char path[PATH_SIZE + 16];
	uint8_t bytes[512];
	FILE *f;

	snprintf(path, sizeof path, "%s%s", db, suffix);
	f = fopen(path, "r");
	assert_non_null(f);
	assert_int_equal(fread(bytes, 1, len, f), len);
	fclose(f);
	assert_int_equal(wrep_first_bytes(bytes, len, 512), WREP_CONTENT_OTHER);
	return wrep_first_bytes(bytes, len, 0);
}

static sqlite3 *make(char path[PATH_SIZE], const char *sql)
{
	sqlite3 *db;

	strcpy(path, "/tmp/dqlitefs-first-XXXXXX");
	close(mkstemp(path));
	assert_int_equal(sqlite3_open(path, &db), SQLITE_OK);
	assert_int_equal(sqlite3_exec(db, sql, NULL, NULL, NULL), SQLITE_OK);
	return db;
}

static void end(sqlite3 *db, const char *path)
{
	char side[PATH_SIZE + 16];

	sqlite3_close(db);
	unlink(path);
	snprintf(side, sizeof side, "%s-journal", path);
	unlink(side);
}

static void files_of_sqlite_are_known_by_their_beginning(void **state)
{
	char path[PATH_SIZE];
	sqlite3 *db = make(path, "PRAGMA journal_mode=WAL; CREATE TABLE t(x);");

	(void)state;
	assert_int_equal(content(path, "-wal", 32), WREP_CONTENT_SIDE_FILE);
	assert_int_equal(content(path, "-shm", 512), WREP_CONTENT_SIDE_FILE);
	assert_int_equal(content(path, "", 512), WREP_CONTENT_DATABASE);
	assert_int_equal(content(path, "", 16), WREP_CONTENT_DATABASE);
	assert_int_equal(content(path, "", 15), WREP_CONTENT_OTHER);
	end(db, path);

	db = make(path, "CREATE TABLE t(x); PRAGMA cache_size=1; BEGIN;"
			"WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<2000)"
			" INSERT INTO t SELECT randomblob(500) FROM n;");
	assert_int_equal(content(path, "-journal", 512), WREP_CONTENT_SIDE_FILE);
	end(db, path);

	db = make(path, "PRAGMA journal_mode=PERSIST; CREATE TABLE t(x); INSERT INTO t VALUES(1);");
	assert_int_equal(content(path, "-journal", 512), WREP_CONTENT_ZEROS);
	end(db, path);
}

static void others_are_not(void **state)
{
	(void)state;
	assert_int_equal(wrep_first_bytes("SQLite format 4\0....", 20, 0), WREP_CONTENT_OTHER);
	assert_int_equal(wrep_first_bytes("** This file contains an SQLite 2.1 database **", 48, 0),
			 WREP_CONTENT_OTHER);
	assert_int_equal(wrep_first_bytes("text", 4, 0), WREP_CONTENT_OTHER);
	assert_int_equal(wrep_first_bytes("", 1, 0), WREP_CONTENT_OTHER);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(files_of_sqlite_are_known_by_their_beginning),
		cmocka_unit_test(others_are_not),
	};

	return cmocka_run_group_tests_name("walrepl_first_bytes", tests, NULL, NULL);
}
