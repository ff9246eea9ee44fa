/* A client of dqlite's wire protocol, version 1: commits, selects and updates of one row, on the leader.
 *
 *   request and response   u32 words of the body | u8 type | u8 schema | u16 0 | body, padded to whole words of 8 bytes
 *
 * Integers are little-endian, as this machine's have to be; texts end with a zero byte and are padded.
 *
 * dqlite's leader answers a select without asking a majority, so a deposed leader can return old rows. It has no
 * linearizable read. The kind dqlite-confirmed makes one: it commits a row before each select.
 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "access.h"

enum { REQUEST_CLIENT = 1, REQUEST_OPEN = 3, REQUEST_PREPARE, REQUEST_EXEC, REQUEST_QUERY, REQUEST_EXEC_SQL = 8 };
enum { RESPONSE_FAILURE, RESPONSE_WELCOME = 2, RESPONSE_DB = 4, RESPONSE_STMT, RESPONSE_RESULT, RESPONSE_ROWS };
enum { TYPE_INTEGER = 1, TYPE_BLOB = 4 };

#define CODE_BUSY 5 /* SQLite's */

struct session {
	const struct work *work;
	int fd;
	uint32_t db;
	uint64_t insert, select; /* the database and a statement, as a request names them */
	uint32_t bytes; /* of the body in `out` */
	unsigned char out[1024];
	unsigned char in[4096];
};

static void put(struct session *s, const void *data, uint32_t bytes)
{
	uint32_t padded = (bytes + 7) & ~7u;

	if (8 + s->bytes + padded > sizeof s->out)
		fail("dqlite", "a request is too large");
	memset(s->out + 8 + s->bytes, 0, padded);
	memcpy(s->out + 8 + s->bytes, data, bytes);
	s->bytes += padded;
}

static void put_number(struct session *s, uint64_t number)
{
	put(s, &number, sizeof number);
}

static void put_text(struct session *s, const char *text)
{
	put(s, text, (uint32_t)strlen(text) + 1);
}

/* Returns the response's type; its body is in `in`. */
static unsigned call(struct session *s, unsigned char type)
{
	unsigned char head[8] = {0};
	uint32_t words = s->bytes / 8;

	memcpy(s->out, &words, sizeof words);
	memset(s->out + 4, 0, 4);
	s->out[4] = type;
	send_all(s->fd, s->out, 8 + s->bytes);
	s->bytes = 0;
	receive_all(s->fd, head, sizeof head);
	memcpy(&words, head, sizeof words);
	if (words > sizeof s->in / 8)
		fail("dqlite", "a response is too large");
	receive_all(s->fd, s->in, (uint64_t)words * 8);
	return head[4];
}

static void call_for(struct session *s, unsigned char type, unsigned wanted)
{
	unsigned got = call(s, type);

	if (got != wanted)
		fail("dqlite", got == RESPONSE_FAILURE ? (char *)s->in + 8 : "a strange response");
}

static struct session *connect_to(const char *address, const struct work *work)
{
	struct session *s = allocate(sizeof *s);
	const uint64_t version = 1;

	s->work = work;
	s->fd = dial(address);
	send_all(s->fd, &version, sizeof version);
	put_number(s, (uint64_t)getpid());
	call_for(s, REQUEST_CLIENT, RESPONSE_WELCOME);
	put_text(s, work->file);
	put_number(s, 0);
	put_text(s, "");
	call_for(s, REQUEST_OPEN, RESPONSE_DB);
	memcpy(&s->db, s->in, sizeof s->db);
	return s;
}

static void close_session(void *session)
{
	struct session *s = session;

	close(s->fd);
	free(s);
}

/* Sends a request that writes. Returns false if another writer has the database. */
static bool has_written(struct session *s, unsigned char type)
{
	if (call(s, type) == RESPONSE_RESULT)
		return true;
	if (s->in[0] != CODE_BUSY)
		fail("dqlite", (char *)s->in + 8);
	return false;
}

static void execute(struct session *s, const char *sql)
{
	for (unsigned conflicts = 0;; back_off(conflicts++)) {
		put_number(s, s->db);
		put_text(s, sql);
		if (has_written(s, REQUEST_EXEC_SQL))
			return;
	}
}

static uint64_t statement_of(struct session *s, const char *sql)
{
	uint64_t name;

	put_number(s, s->db);
	put_text(s, sql);
	call_for(s, REQUEST_PREPARE, RESPONSE_STMT);
	memcpy(&name, s->in, sizeof name);
	return name;
}

static void prepare(const char *address, const struct work *work, int database)
{
	struct session *s = connect_to(address, work);
	char sql[256];

	if (database != 0 || (work->kind != WORK_SELECT && work->rows != 1))
		fail("dqlite", "only single rows of one database are measured");
	execute(s, "CREATE TABLE IF NOT EXISTS t(a INTEGER PRIMARY KEY, b BLOB)");
	snprintf(sql, sizeof sql,
		 "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < %d)"
		 " REPLACE INTO t SELECT i, randomblob(%d) FROM n",
		 work->rows, VALUE_BYTES);
	execute(s, work->kind == WORK_UPDATE ? "REPLACE INTO t VALUES(1, 0)" : sql);
	close_session(s);
}

static void *open_session(const char *address, const struct work *work, int database)
{
	struct session *s = connect_to(address, work);

	(void)database;
	s->insert = statement_of(s, "INSERT INTO t(b) VALUES(?)");
	s->select = statement_of(s, "SELECT b FROM t WHERE a=?");
	return s;
}

static void insert(struct session *s)
{
	static const unsigned char one_blob[8] = {1, TYPE_BLOB};
	unsigned char value[VALUE_BYTES];

	fill_random(value);
	for (unsigned conflicts = 0;; back_off(conflicts++)) {
		put_number(s, s->insert);
		put(s, one_blob, sizeof one_blob);
		put_number(s, sizeof value);
		put(s, value, sizeof value);
		if (has_written(s, REQUEST_EXEC))
			return;
	}
}

/* The row's integer, or the length of its blob. It follows three words: the number of columns, a name and a type. */
static int64_t select_row(struct session *s, uint64_t row)
{
	static const unsigned char one_integer[8] = {1, TYPE_INTEGER};
	int64_t value;

	put_number(s, s->select);
	put(s, one_integer, sizeof one_integer);
	put_number(s, row);
	call_for(s, REQUEST_QUERY, RESPONSE_ROWS);
	if (s->in[16] != TYPE_INTEGER && s->in[16] != TYPE_BLOB)
		fail("dqlite", "a row is missing");
	memcpy(&value, s->in + 24, sizeof value);
	return value;
}

static int64_t counter(void *session)
{
	return select_row(session, 1);
}

static void update(struct session *s)
{
	char sql[64];

	execute(s, "BEGIN IMMEDIATE");
	snprintf(sql, sizeof sql, "UPDATE t SET b=%lld WHERE a=1; COMMIT", (long long)counter(s) + 1);
	execute(s, sql);
}

static void run(void *session)
{
	struct session *s = session;

	if (s->work->kind == WORK_COMMIT)
		insert(s);
	else if (s->work->kind == WORK_UPDATE)
		update(s);
	else if (s->work->kind != WORK_SELECT)
		fail("dqlite", "takes commit, update or select");
	else if (select_row(s, 1 + next_random() % (uint64_t)s->work->rows) != VALUE_BYTES)
		fail("dqlite", "a wrong answer");
}

static void run_confirmed(void *session)
{
	insert(session);
	run(session);
}

const struct access access_dqlite = {"dqlite", prepare, open_session, run, counter, close_session};
const struct access access_dqlite_confirmed = {
	"dqlite-confirmed", prepare, open_session, run_confirmed, counter, close_session};
