/* Stock SQLite on a path: the disk, or a mount. */
#include <sqlite3.h>
#include <stdio.h>
#include <stdlib.h>
#include "access.h"

#define BUSY_MS 20000

struct session {
	const struct work *work;
	const char *folder;
	int database;
	sqlite3 *db;
	sqlite3_stmt *statement;
	sqlite3_int64 rows; /* in the table, for selects */
};

static void execute(sqlite3 *db, const char *sql)
{
	if (sqlite3_exec(db, sql, NULL, NULL, NULL) != SQLITE_OK)
		fail(sql, sqlite3_errmsg(db));
}

static sqlite3_stmt *statement_of(sqlite3 *db, const char *sql)
{
	sqlite3_stmt *statement;

	if (sqlite3_prepare_v2(db, sql, -1, &statement, NULL) != SQLITE_OK)
		fail(sql, sqlite3_errmsg(db));
	return statement;
}

static bool writes(const struct work *work)
{
	return work->kind == WORK_COMMIT || work->kind == WORK_UPDATE;
}

static sqlite3 *open_database(const char *folder, const struct work *work, int database)
{
	char text[4096];
	sqlite3 *db = NULL;

	snprintf(text, sizeof text, "%s/%s%d.db", folder, work->file, database);
	if (sqlite3_open(text, &db) != SQLITE_OK)
		fail(text, sqlite3_errmsg(db));
	sqlite3_busy_timeout(db, BUSY_MS);
	if (writes(work)) {
		snprintf(text, sizeof text, "PRAGMA journal_mode=%s", work->journal);
		execute(db, text);
		snprintf(text, sizeof text, "PRAGMA synchronous=%s", work->synchronous);
		execute(db, text);
	}
	return db;
}

static void prepare(const char *folder, const struct work *work, int database)
{
	sqlite3 *db;

	if (work->kind >= WORK_STAT)
		fail(folder, "this work needs a place of the kind files");
	if (!writes(work))
		return;
	db = open_database(folder, work, database);
	execute(db, "CREATE TABLE IF NOT EXISTS t(a INTEGER PRIMARY KEY, b BLOB)");
	if (work->kind == WORK_UPDATE)
		execute(db, "REPLACE INTO t VALUES(1, 0)");
	sqlite3_close(db);
}

static sqlite3_int64 count_rows(sqlite3 *db)
{
	sqlite3_stmt *statement = statement_of(db, "SELECT max(a) FROM t");
	sqlite3_int64 rows;

	if (sqlite3_step(statement) != SQLITE_ROW)
		fail("select", sqlite3_errmsg(db));
	rows = sqlite3_column_int64(statement, 0);
	sqlite3_finalize(statement);
	return rows;
}

static void *open_session(const char *folder, const struct work *work, int database)
{
	static const char *const statements[] = {
		[WORK_COMMIT] = "INSERT INTO t(b) VALUES(?)",
		[WORK_SELECT] = "SELECT b FROM t WHERE a=?",
		[WORK_SCAN] = "SELECT sum(length(b)) FROM t",
		[WORK_UPDATE] = "SELECT b FROM t WHERE a=1",
	};
	struct session *s = allocate(sizeof *s);

	s->work = work;
	s->folder = folder;
	s->database = database;
	if (work->kind == WORK_VISIT)
		return s;
	s->db = open_database(folder, work, database);
	if (!writes(work))
		s->rows = count_rows(s->db);
	s->statement = statement_of(s->db, statements[work->kind]);
	return s;
}

static void insert(struct session *s)
{
	unsigned char value[VALUE_BYTES];

	(s->work->text ? fill_text : fill_random)(value);
	sqlite3_bind_blob(s->statement, 1, value, sizeof value, SQLITE_STATIC);
	sqlite3_step(s->statement);
	if (sqlite3_reset(s->statement) != SQLITE_OK)
		fail("insert", sqlite3_errmsg(s->db));
}

static void commit(struct session *s)
{
	if (s->work->rows == 1) {
		insert(s);
		return;
	}
	execute(s->db, "BEGIN IMMEDIATE");
	for (int i = 0; i < s->work->rows; i++)
		insert(s);
	execute(s->db, "COMMIT");
}

/* Reads a counter and writes it back, as two statements. */
static void update(struct session *s)
{
	char sql[64];
	int result;

	snprintf(sql, sizeof sql, "BEGIN %s", s->work->begin);
	result = sqlite3_exec(s->db, sql, NULL, NULL, NULL);
	if (result == SQLITE_OK) {
		sqlite3_step(s->statement);
		snprintf(sql, sizeof sql, "UPDATE t SET b=%lld WHERE a=1; COMMIT",
			 sqlite3_column_int64(s->statement, 0) + 1);
		result = sqlite3_reset(s->statement);
	}
	if (result == SQLITE_OK)
		result = sqlite3_exec(s->db, sql, NULL, NULL, NULL);
	if (result == SQLITE_OK)
		return;
	if (result != SQLITE_BUSY)
		fail("update", sqlite3_errmsg(s->db));
	if (!sqlite3_get_autocommit(s->db))
		execute(s->db, "ROLLBACK");
	note_refusal();
}

static void query(struct session *s)
{
	sqlite3_int64 want = VALUE_BYTES;

	if (s->work->kind == WORK_SELECT)
		sqlite3_bind_int64(s->statement, 1,
				   1 + (sqlite3_int64)(next_random() % (uint64_t)s->rows));
	if (sqlite3_step(s->statement) != SQLITE_ROW)
		fail("select", sqlite3_errmsg(s->db));
	if (s->work->kind == WORK_SCAN)
		want = s->rows * VALUE_BYTES;
	if ((s->work->kind == WORK_SCAN ? sqlite3_column_int64(s->statement, 0)
					: sqlite3_column_bytes(s->statement, 0)) != want)
		fail("select", "a wrong answer");
	sqlite3_reset(s->statement);
}

/* As PHP does for each request. No other connection keeps the -wal and the -shm. */
static void visit(const struct session *s)
{
	sqlite3 *db = open_database(s->folder, s->work, s->database);

	if (count_rows(db) < 1)
		fail("select", "a wrong answer");
	sqlite3_close(db);
}

static void run(void *session)
{
	struct session *s = session;

	if (s->work->kind == WORK_COMMIT)
		commit(s);
	else if (s->work->kind == WORK_UPDATE)
		update(s);
	else if (s->work->kind == WORK_VISIT)
		visit(s);
	else
		query(s);
}

static int64_t counter(void *session)
{
	struct session *s = session;

	if (sqlite3_step(s->statement) != SQLITE_ROW)
		fail("select", sqlite3_errmsg(s->db));
	return sqlite3_column_int64(s->statement, 0);
}

static void close_session(void *session)
{
	struct session *s = session;

	sqlite3_finalize(s->statement);
	sqlite3_close(s->db);
	free(s);
}

const struct access access_sqlite = {"sqlite", prepare, open_session, run, counter, close_session};
