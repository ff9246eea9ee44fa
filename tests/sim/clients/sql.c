#include "clients/sql.h"

#include <errno.h>
#include <sqlite3.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "clients/freshness.h"
#include "clients/sqlite_os.h"
#include "world/node.h"

static const char *const schemas[] = {"main", "other"};
static const char *const mode_words[] = {"wal", "delete", "truncate", "persist", "memory", "off"};

static unsigned count_of(const struct connection *c)
{
	return c->databases[1] ? 2 : 1;
}

/* ---- statements ---- */

static bool has_moved(struct connection *c, unsigned i)
{
	int has = 0;

	sqlite3_file_control(c->db, schemas[i], SQLITE_FCNTL_HAS_MOVED, &has);
	return has;
}

/* From another pid namespace, a connection to a replaced database can open the new database's -wal
 * (docs/reference/mounting.md). */
static bool may_mix_databases(struct connection *c)
{
	for (unsigned i = 0; i < count_of(c) && process_locks() == LOCKS_HIDDEN; i++)
		if (c->databases[i]->is_replaced && c->databases[i]->modes & 1u << JOURNAL_WAL &&
		    has_moved(c, i))
			return true;
	return false;
}

/* Another node's first open of an import revokes read-only connections, and reaches a stale node late (docs/reference/sqlite.md).
 * If that happens within sqlite3_open_v2(), the connection has no file left to ask. */
static bool is_revoked_by_import(struct connection *c)
{
	const int access = sqlite3_db_readonly(c->db, "main"); /* -1 without a file */

	if (!c->databases[0]->is_imported || sim_node_reads_fresh(process_node()))
		return false;
	if (access < 0)
		return c->is_read_only && sqlite3_system_errno(c->db) == ESTALE;
	return access == 1 && has_moved(c, 0);
}

static bool has_committed_part(const struct filling *f)
{
	return f->span.life &&
	       sim_has_regular_commit(f->span.file_id, f->generation->timeline->path,
				      f->span.opened_ns);
}

bool filling_is_abandoned(const struct filling *f)
{
	const bool has_daemon = f->node->wrep && f->node->life == f->span.life;

	return (f->span.end == COPY_FAILED || (f->span.end == COPY_RUNS && !has_daemon)) &&
	       has_committed_part(f);
}

/* A new file is a regular file until the copy is complete (docs/reference/sqlite.md). On the copier's node, a connection can read a
 * part during the copy if it has opened the empty file. On any node, it can read a committed part, unless it was opened when that
 * node had to show the whole copy, its emptying or something later. The call in question began after `since`. */
static bool may_read_part(const struct connection *c, const struct filling *f, uint64_t since)
{
	const struct sim_node *node = process_node();

	if (f->node == node && f->span.life == node->life && !filling_is_abandoned(f))
		return since < f->span.last_at &&
		       (c->opened_at < f->span.first_at || has_committed_part(f));
	return has_committed_part(f) && generation_may_show(f->generation, c->opened_at) &&
	       !change_is_due(&f->generation->change, c->opened_at) &&
	       !change_is_due(&f->span.emptying, c->opened_at);
}

static bool meets_unfinished_copy(struct connection *c, uint64_t since)
{
	for (unsigned i = 0; i < count_of(c); i++)
		for (const struct filling *f = c->databases[i]->last_filling; f; f = f->older)
			if (may_read_part(c, f, since)) {
				sim_count(
					"known limit: a connection met an unfinished copy into a new file");
				c->has_met_copy = true;
			}
	return c->has_met_copy;
}

/* The first pages of a part can be sound. To read them proves nothing about the copy. */
static bool has_read_part_of(struct connection *c, unsigned i, const struct generation *g,
			     uint64_t since)
{
	for (const struct filling *f = c->databases[i]->last_filling; f; f = f->older)
		if (f->generation == g && !f->span.is_whole && may_read_part(c, f, since))
			return meets_unfinished_copy(c, since);
	return false;
}

static int judge(struct connection *c, const char *sql, int rc)
{
	const uint64_t since = c->returned_at;

	c->returned_at = history_now();
	if (rc == SQLITE_OK || rc == SQLITE_ROW || rc == SQLITE_DONE)
		return rc;
	sim_trace("%.60s: %s (%d)", sql, sqlite3_errmsg(c->db), sqlite3_extended_errcode(c->db));
	if ((rc == SQLITE_CORRUPT || rc == SQLITE_NOTADB || rc == SQLITE_ERROR) &&
	    may_mix_databases(c))
		return SQLITE_IOERR;
	if (rc == SQLITE_CORRUPT && meets_unfinished_copy(c, since))
		return SQLITE_IOERR;
	/* After a failed first write, SQLite takes its empty page for the equal one of another connection, also on a local disk. */
	if (rc == SQLITE_NOTADB && c->has_lost_pragma) {
		sim_count(
			"known limit: a connection kept the empty page of its failed first write");
		return SQLITE_IOERR;
	}
	/* docs/guarantees.md lists these. */
	if (rc != SQLITE_BUSY && rc != SQLITE_FULL && rc != SQLITE_IOERR && rc != SQLITE_CANTOPEN &&
	    rc != SQLITE_READONLY && rc != SQLITE_PROTOCOL)
		sim_finding("%s on node %u: \"%s\" fails with: %s", c->databases[0]->timeline.path,
			    process_node()->index, sql, sqlite3_errmsg(c->db));
	if (sqlite3_extended_errcode(c->db) == SQLITE_IOERR_FSTAT && freshness_was_suspended()) {
		sim_count("known limit: a suspended node refused a read under a shared lock");
		return rc;
	}
	/* A read-only connection cannot take the lock that locking_mode=EXCLUSIVE needs in WAL mode. A huge
	 * transaction may be refused after several changes of leader. */
	if (rc == SQLITE_IOERR && sqlite3_extended_errcode(c->db) != SQLITE_IOERR_LOCK &&
	    c->databases[0]->row_bytes_max < HUGE_BYTES &&
	    sim_node_is_undisturbed(process_node()) && !is_revoked_by_import(c) &&
	    !(c->may_seem_outdated && sqlite3_extended_errcode(c->db) == SQLITE_IOERR_WRITE))
		expect_no_error(c->databases[0]->timeline.path, sqlite3_errmsg(c->db));
	return rc;
}

#define SQL_BYTES 256
#define FORMAT_SQL(sql, format)                            \
	do {                                               \
		va_list args;                              \
		va_start(args, format);                    \
		vsnprintf(sql, sizeof(sql), format, args); \
		va_end(args);                              \
	} while (0)

static SIM_PRINTF(2) int run(struct connection *c, const char *format, ...)
{
	char sql[SQL_BYTES];

	FORMAT_SQL(sql, format);
	return judge(c, sql, sqlite3_exec(c->db, sql, NULL, NULL, NULL));
}

static SIM_PRINTF(3) int prepare(struct connection *c, sqlite3_stmt **out, const char *format, ...)
{
	char sql[SQL_BYTES];

	FORMAT_SQL(sql, format);
	return judge(c, sql, sqlite3_prepare_v2(c->db, sql, -1, out, NULL));
}

static int step(struct connection *c, sqlite3_stmt *s)
{
	return judge(c, sqlite3_sql(s), sqlite3_step(s));
}

struct value {
	int64_t number;
	char text[SQL_BYTES];
	bool has_failed_late; /* the statement's commit got an I/O error after this row */
};

/* The first value of a result that has a row. */
static SIM_PRINTF(3) int query(struct connection *c, struct value *out, const char *format, ...)
{
	char sql[SQL_BYTES];
	sqlite3_stmt *s;
	int rc;

	FORMAT_SQL(sql, format);
	*out = (struct value){0};
	rc = prepare(c, &s, "%s", sql);
	if (rc)
		return rc;
	rc = step(c, s);
	if (rc == SQLITE_DONE)
		sim_finding("%s: \"%s\" gives no row", c->databases[0]->timeline.path, sql);
	if (rc == SQLITE_ROW) {
		out->number = sqlite3_column_int64(s, 0);
		snprintf(out->text, sizeof(out->text), "%s", sqlite3_column_text(s, 0));
	}
	out->has_failed_late = sqlite3_finalize(s) == SQLITE_IOERR && rc == SQLITE_ROW;
	return rc == SQLITE_ROW ? SQLITE_OK : rc;
}

static void roll_back(struct connection *c)
{
	if (!sqlite3_get_autocommit(c->db))
		run(c, "ROLLBACK");
}

static void linger(const struct connection *c)
{
	if (c->linger_ns && sim_one_in(4))
		process_sleep(sim_below(c->linger_ns));
}

/* ---- connections ---- */

/* Without a journal SQLite cannot undo a spill of its cache, on any disk. */
static int configure(struct connection *c, unsigned i)
{
	const bool spills = c->mode != JOURNAL_OFF && sim_one_in(3);
	const bool sets_mode = !c->only_reads && c->databases[i]->modes & 1u << c->mode;
	struct value mode;
	int rc = run(c, "PRAGMA %s.synchronous=%u; PRAGMA %s.cache_size=%d", schemas[i],
		     c->synchronous, schemas[i], spills ? 3 : 100000);

	if (!rc && sim_one_in(6))
		rc = run(c, "PRAGMA %s.journal_size_limit=%d", schemas[i],
			 (int)sim_below(3) * 9000);
	/* A connection that keeps its -wal can fail to leave WAL mode (docs/reference/sqlite.md). */
	if (!rc && sim_one_in(10) && (!sets_mode || c->mode == JOURNAL_WAL))
		sqlite3_file_control(c->db, schemas[i], SQLITE_FCNTL_PERSIST_WAL, &(int){1});
	if (rc || !sets_mode)
		return rc;
	/* Entering or leaving WAL mode is a write, and needs the database alone. */
	rc = query(c, &mode, "PRAGMA %s.journal_mode=%s", schemas[i], mode_words[c->mode]);
	c->has_lost_pragma |= mode.has_failed_late && c->mode == JOURNAL_WAL &&
			      timeline_may_show_void(&c->databases[i]->timeline, c->opened_at);
	if (!rc && strcmp(mode.text, mode_words[c->mode]))
		rc = SQLITE_BUSY;
	return rc == SQLITE_BUSY && c->synchronous && c->mode < JOURNAL_MEMORY ? SQLITE_OK : rc;
}

/* A writer with synchronous=OFF makes its journal hot before it locks the readers out. If it dies then, one of those readers
 * may commit without a journal, and the next one rolls the old journal back over that. SQLite does so on any disk
 * (docs/reference/sqlite.md). */
static bool may_skip_syncs(const struct connection *c)
{
	for (unsigned i = 0; i < count_of(c); i++)
		if (c->mode < JOURNAL_MEMORY && c->databases[i]->modes >= 1u << JOURNAL_MEMORY)
			return false;
	return true;
}

static int open_main(struct connection *c)
{
	struct timeline *t = &c->databases[0]->timeline;
	const int flags =
		c->only_reads && sim_one_in(2) ? SQLITE_OPEN_READONLY : SQLITE_OPEN_READWRITE;
	char path[PATH_BYTES + 1];
	int rc;

	c->is_read_only = flags == SQLITE_OPEN_READONLY;
	snprintf(path, sizeof(path), "/%s", t->path);
	sqlite_os_begin_open();
	rc = judge(c, "open",
		   sqlite3_open_v2(path, &c->db, flags | (c->creates ? SQLITE_OPEN_CREATE : 0),
				   NULL));
	if (rc != SQLITE_CANTOPEN || c->creates || sqlite3_system_errno(c->db) != ENOENT)
		return rc;
	void_seen(t, c->opened_at);
	return SQLITE_EMPTY;
}

int connection_open(struct connection *c)
{
	static const int checkpoint_frames[] = {0, 5, 30, 1000};
	int rc;

	if (!c->synchronous && !may_skip_syncs(c))
		c->synchronous = 1;
	sim_trace("connects to %s%s%s: %s, synchronous=%u%s", c->databases[0]->timeline.path,
		  c->databases[1] ? " and " : "",
		  c->databases[1] ? c->databases[1]->timeline.path : "",
		  c->only_reads ? "reading" : mode_words[c->mode], c->synchronous,
		  c->is_exclusive ? ", exclusive" : "");
	c->opened_at = history_now();
	c->has_met_copy = c->has_lost_pragma = false;
	rc = open_main(c);
	if (rc)
		return rc;
	sqlite3_busy_timeout(c->db, (int)c->busy_timeout_ms);
	sqlite3_wal_autocheckpoint(c->db, ONE_OF(checkpoint_frames));
	rc = run(c, "PRAGMA temp_store=MEMORY");
	if (!rc && c->creates)
		rc = run(c, "PRAGMA page_size=%u; PRAGMA auto_vacuum=%u",
			 c->databases[0]->page_bytes, c->databases[0]->auto_vacuum);
	if (!rc && c->databases[1])
		rc = run(c, "ATTACH '/%s' AS other", c->databases[1]->timeline.path);
	if (!rc && c->is_exclusive)
		rc = run(c, "PRAGMA locking_mode=EXCLUSIVE");
	for (unsigned i = 0; !rc && i < count_of(c); i++)
		rc = configure(c, i);
	return rc;
}

void connection_close(struct connection *c)
{
	if (sqlite3_close(c->db))
		sim_finding("a statement was not finalized");
	c->db = NULL;
}

/* ---- reading ---- */

static struct bytes row_content(const struct row *row, unsigned key)
{
	struct bytes b = bytes_pattern((uint64_t)row->writer * ROWS + key, row->bytes);

	/* A page that ends in zeros can look complete before its last write. */
	if (row->writer % 4 == 0)
		memset(b.data + b.len / 2, 0, b.len - b.len / 2);
	return b;
}

static bool row_is_right(const struct version *v, int key, sqlite3_stmt *s)
{
	struct bytes wanted;
	const void *found;
	bool is_right;

	if (key < 0 || key >= ROWS || !v->rows[key].writer)
		return false;
	wanted = row_content(&v->rows[key], (unsigned)key);
	found = sqlite3_column_blob(s, 1);
	is_right = (size_t)sqlite3_column_bytes(s, 1) == wanted.len &&
		   (!wanted.len || !memcmp(found, wanted.data, wanted.len));
	free(wanted.data);
	return is_right;
}

static int check_rows(struct connection *c, unsigned i, const struct version *v)
{
	const char *path = c->databases[i]->timeline.path;
	const uint64_t since = c->returned_at;
	int missing = 0;
	sqlite3_stmt *s;
	int rc = prepare(c, &s, "SELECT key, value FROM %s.item", schemas[i]);

	if (rc)
		return rc;
	for (unsigned key = 0; key < ROWS; key++)
		missing += v->rows[key].writer != 0;
	for (; (rc = step(c, s)) == SQLITE_ROW; missing--) {
		if (row_is_right(v, sqlite3_column_int(s, 0), s))
			continue;
		if (!meets_unfinished_copy(c, since))
			sim_finding("%s is torn on node %u: row %d is not that of version %u", path,
				    process_node()->index, sqlite3_column_int(s, 0), v->id);
		rc = SQLITE_IOERR;
		break;
	}
	sqlite3_finalize(s);
	if (rc == SQLITE_DONE && missing)
		sim_finding("%s is torn on node %u: %d rows of version %u are missing", path,
			    process_node()->index, missing, v->id);
	return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

/* An exclusive connection makes no call after its first read. In the mode `all` its lock keeps the writers of all nodes out, until a
 * fault ends that lock. */
static bool may_trust_its_cache(const struct connection *c, unsigned i)
{
	if (sim_has_strict_reads())
		return c->is_exclusive &&
		       (!sim_node_is_undisturbed(process_node()) || sim_has_sickness());
	return c->is_exclusive ||
	       c->opened_at < c->databases[i]->unspoiled_at[process_node()->index];
}

/* Inside a transaction, which began at `began_at`. */
static int read_version(struct connection *c, unsigned i, uint64_t began_at, struct version **out)
{
	struct timeline *t = &c->databases[i]->timeline;
	const struct version *first;
	struct value first_id, id;
	struct version *v;
	int rc = query(c, &first_id, "PRAGMA %s.user_version", schemas[i]);

	c->has_lost_pragma &= rc || !first_id.number;
	if (!rc && !first_id.number) {
		void_seen(t, c->opened_at);
		return SQLITE_EMPTY;
	}
	if (!rc)
		rc = query(c, &id, "SELECT id FROM %s.head", schemas[i]);
	if (rc)
		return rc;
	first = version_find(first_id.number);
	v = version_find(id.number);
	if (may_mix_databases(c))
		return SQLITE_IOERR;
	if (!first || !v || v->generation != first->generation || v->generation->timeline != t)
		sim_finding("%s on node %u mixes databases: it has version %s, which began as %s",
			    t->path, process_node()->index, id.text, first_id.text);
	if (has_read_part_of(c, i, v->generation, began_at))
		return SQLITE_IOERR;
	generation_seen(v->generation, c->opened_at);
	if (may_trust_its_cache(c, i))
		began_at = c->opened_at;
	version_seen_under_lock(v, began_at, sqlite_os_locked_at(t->path, began_at));
	*out = v;
	return SQLITE_OK;
}

/* The check reports a page that it cannot read as a defect (docs/reference/sqlite.md). */
static int check_integrity(struct connection *c, unsigned i)
{
	struct value report;
	const int rc = query(c, &report, "PRAGMA %s.integrity_check(1)", schemas[i]);

	if (rc || !strcmp(report.text, "ok"))
		return rc;
	if (strstr(report.text, "unable to get the page") ||
	    strstr(report.text, "failed to get page") ||
	    strstr(report.text, "Failed to read ptrmap"))
		return SQLITE_IOERR;
	sim_finding("%s is damaged on node %u: %s", c->databases[i]->timeline.path,
		    process_node()->index, report.text);
}

int connection_read(struct connection *c, bool is_thorough)
{
	struct version *seen[2] = {NULL};
	int rc = run(c, "BEGIN");

	for (unsigned i = 0; !rc && i < count_of(c); i++) {
		rc = read_version(c, i, history_now(), &seen[i]);
		linger(c);
		if (!rc)
			rc = check_rows(c, i, seen[i]);
		if (!rc && is_thorough)
			rc = check_integrity(c, i);
	}
	roll_back(c);
	c->seen = seen[0];
	if (!rc)
		sim_count(sim_leader() == process_node() ? "reads checked on a leader"
							 : "reads checked on a follower");
	return rc;
}

/* Inside a transaction. */
static int read_renamed(struct connection *c, const struct generation *removal,
			const struct version **out)
{
	const struct version *v;
	struct value id;
	int rc = query(c, &id, "SELECT id FROM head");

	if (rc)
		return rc;
	*out = v = version_find(id.number);
	if (!v || v->generation->timeline != removal->timeline ||
	    v->generation->serial >= removal->serial ||
	    v->generation->replaced_at < removal->change.acknowledged_at)
		sim_finding("%s is not the database that was renamed: it has version %s",
			    removal->renamed_to, id.text);
	if (v->outcome == OUTCOME_OPEN || v->outcome == OUTCOME_REFUSED)
		sim_finding("%s has version %u, which was not committed", removal->renamed_to,
			    v->id);
	rc = check_rows(c, 0, v);
	return rc ? rc : check_integrity(c, 0);
}

int database_read_renamed(struct database *d, const struct generation *removal,
			  const struct version **out)
{
	struct connection c = {.databases = {d}, .opened_at = history_now()};
	char path[PATH_BYTES + 1];
	int rc;

	c.returned_at = c.opened_at;
	snprintf(path, sizeof(path), "/%s", removal->renamed_to);
	sqlite_os_begin_open();
	rc = judge(&c, "open", sqlite3_open_v2(path, &c.db, SQLITE_OPEN_READWRITE, NULL));
	if (rc == SQLITE_CANTOPEN && sqlite3_system_errno(c.db) == ENOENT)
		rc = SQLITE_EMPTY;
	if (!rc)
		rc = run(&c, "BEGIN");
	if (!rc)
		rc = read_renamed(&c, removal, out);
	if (!rc)
		sim_count("renamed databases checked");
	connection_close(&c);
	return rc;
}

/* ---- writing ---- */

static int put_row(struct connection *c, unsigned i, unsigned key, const struct row *row)
{
	struct bytes content;
	sqlite3_stmt *s;
	int rc;

	if (!row->writer)
		return run(c, "DELETE FROM %s.item WHERE key = %u", schemas[i], key);
	rc = prepare(c, &s, "REPLACE INTO %s.item VALUES(%u, ?)", schemas[i], key);
	if (rc)
		return rc;
	content = row_content(row, key);
	sqlite3_bind_blob(s, 1, content.data, (int)content.len, free);
	rc = step(c, s);
	sqlite3_finalize(s);
	return rc == SQLITE_DONE ? SQLITE_OK : rc;
}

static int change_rows(struct connection *c, unsigned i, struct version *v)
{
	const uint32_t most = c->databases[i]->row_bytes_max % HUGE_BYTES;
	int rc = SQLITE_OK;

	for (uint64_t n = sim_between(1, 3); !rc && n; n--) {
		const unsigned key = (unsigned)sim_below(ROWS);
		const uint32_t bytes = (uint32_t)sim_below(sim_one_in(3) ? most : 200);

		v->rows[key] = (struct row){sim_one_in(5) ? 0 : v->id, bytes};
		rc = put_row(c, i, key, &v->rows[key]);
	}
	return rc;
}

/* Writes rows, and rolls back to a savepoint before them. With MEMORY, the daemon may refuse that rollback if another connection has
 * made the last commit (docs/reference/sqlite.md). */
static int change_and_undo(struct connection *c, unsigned i, const struct version *v,
			   enum journal_mode mode)
{
	struct version scratch = *v;
	int rc = run(c, "SAVEPOINT s");

	if (!rc)
		rc = change_rows(c, i, &scratch);
	c->may_seem_outdated = mode == JOURNAL_MEMORY && v->parent != c->committed[i];
	if (!rc)
		rc = run(c, "ROLLBACK TO s; RELEASE s");
	c->may_seem_outdated = false;
	return rc;
}

/* Sets `*mode` to the journal mode in effect, which another connection may have chosen. */
static int write_version(struct connection *c, unsigned i, struct version *v,
			 enum journal_mode *mode)
{
	struct value word;
	int rc = query(c, &word, "PRAGMA %s.journal_mode", schemas[i]);

	for (*mode = 0; *mode < JOURNAL_OFF && strcmp(word.text, mode_words[*mode]);)
		++*mode;
	v->is_early = *mode >= JOURNAL_MEMORY && !c->synchronous;
	v->is_revocable = *mode >= JOURNAL_MEMORY && count_of(c) > 1;
	if (!rc)
		rc = change_rows(c, i, v);
	if (!rc && c->mode != JOURNAL_OFF && sim_one_in(8))
		rc = change_and_undo(c, i, v, *mode);
	if (!rc && c->databases[i]->row_bytes_max > HUGE_BYTES) {
		v->rows[0] = (struct row){v->id, c->databases[i]->row_bytes_max};
		rc = put_row(c, i, 0, &v->rows[0]);
	}
	return rc ? rc : run(c, "UPDATE %s.head SET id = %u", schemas[i], v->id);
}

static bool has_journal_file(enum journal_mode mode)
{
	return mode >= JOURNAL_DELETE && mode <= JOURNAL_PERSIST;
}

/* As docs/guarantees.md reads the result of COMMIT. */
static enum outcome outcome_of_commit(int rc, bool is_atomic)
{
	if (!rc)
		return OUTCOME_ACKNOWLEDGED;
	return is_atomic && (rc == SQLITE_BUSY || rc == SQLITE_FULL) ? OUTCOME_REFUSED
								     : OUTCOME_UNKNOWN;
}

/* A revocation invalidates the wal-index. If it comes between a commit frame and SQLite's update of the wal-index, that update
 * makes the index valid again. The revoked connections can then read their caches for a while (docs/reference/sqlite.md). */
static void note_revocation(struct connection *c, unsigned i)
{
	if (has_moved(c, i))
		c->databases[i]->unspoiled_at[process_node()->index] = history_now();
}

static int commit(struct connection *c, struct version *v[2], const enum journal_mode modes[2])
{
	static const char *const counts[] = {
		"commits with journal_mode=WAL",      "commits with journal_mode=DELETE",
		"commits with journal_mode=TRUNCATE", "commits with journal_mode=PERSIST",
		"commits with journal_mode=MEMORY",   "commits with journal_mode=OFF",
	};
	const bool is_pair =
		v[1] && c->synchronous && has_journal_file(modes[0]) && has_journal_file(modes[1]);
	enum outcome outcome;
	int rc;

	for (unsigned i = 0; i < 2 && v[i]; i++) {
		v[i]->outcome = OUTCOME_UNKNOWN;
		v[i]->partner = is_pair ? v[!i] : NULL;
		v[i]->committer = modes[i] >= JOURNAL_MEMORY ? process_self() : NULL;
	}
	rc = run(c, "COMMIT");
	for (unsigned i = 0; i < 2 && v[i]; i++)
		v[i]->committer = NULL;
	outcome = outcome_of_commit(rc, is_pair || !v[1]);
	/* A daemon that stops may leave the pages in the kernel's cache, with no journal to undo them (docs/reference/sqlite.md). */
	for (unsigned i = 0; i < 2 && v[i] && rc; i++)
		v[i]->is_early |= modes[i] >= JOURNAL_MEMORY &&
				  sim_daemons[process_node()->index].state == SIM_STOPPING;
	for (unsigned i = 0; i < 2 && v[i]; i++)
		version_end(v[i], outcome);
	if (rc)
		sim_count(outcome == OUTCOME_REFUSED ? "commits refused"
						     : "commits with unknown outcome");
	else
		sim_count(is_pair ? "commits over two databases" : counts[modes[0]]);
	if (!rc && sim_leader() != process_node())
		sim_count("commits on a follower");
	for (unsigned i = 0; i < 2 && v[i]; i++)
		if (modes[i] == JOURNAL_WAL && (!rc || v[1]))
			note_revocation(c, i);
	for (unsigned i = 0; i < 2 && !rc; i++)
		c->committed[i] = v[i];
	c->written = rc ? NULL : v[0];
	return rc;
}

int connection_write(struct connection *c)
{
	static const char *const kinds[] = {"IMMEDIATE", "IMMEDIATE", "DEFERRED", "EXCLUSIVE"};
	const uint64_t began_at = history_now();
	enum journal_mode modes[2] = {0};
	struct version *v[2] = {NULL};
	int rc = run(c, "BEGIN %s", ONE_OF(kinds));

	c->written = NULL;
	for (unsigned i = 0; !rc && i < count_of(c); i++) {
		struct version *base;

		rc = read_version(c, i, began_at, &base);
		if (!rc && sim_one_in(4))
			rc = check_rows(c, i, base);
		if (rc)
			break;
		v[i] = version_begin(base->generation, base, began_at);
		rc = write_version(c, i, v[i], &modes[i]);
	}
	if (!rc)
		linger(c);
	if (!rc && !sim_one_in(12))
		rc = commit(c, v, modes);
	roll_back(c);
	return rc;
}

int connection_maintain(struct connection *c)
{
	static const char *const statements[] = {
		"PRAGMA wal_checkpoint(PASSIVE)",
		"PRAGMA wal_checkpoint(FULL)",
		"PRAGMA wal_checkpoint(RESTART)",
		"PRAGMA wal_checkpoint(TRUNCATE)",
		"PRAGMA incremental_vacuum",
		"REPLACE INTO head(rowid, id) SELECT rowid, id FROM head",
		"VACUUM",
	};
	const char *sql = ONE_OF(statements);
	int rc = connection_read(c, false);

	if (rc || c->mode == JOURNAL_OFF)
		return rc;
	sim_trace("%s", sql);
	rc = run(c, "%s", sql);
	if (!rc && c->databases[0]->modes & 1u << JOURNAL_WAL)
		note_revocation(c, 0);
	return rc;
}

/* ---- new databases ---- */

static int create_tables(struct connection *c, struct version *v)
{
	const int rc =
		run(c,
		    "CREATE TABLE head(id); CREATE TABLE item(key INTEGER PRIMARY KEY, value);"
		    "INSERT INTO head VALUES(%u); PRAGMA user_version=%u",
		    v->id, v->id);

	return rc ? rc : change_rows(c, 0, v);
}

int connection_create(struct connection *c)
{
	const uint64_t began_at = history_now();
	struct version *v;
	int rc = run(c, "BEGIN IMMEDIATE");

	if (!rc)
		rc = read_version(c, 0, began_at, &v);
	if (rc == SQLITE_EMPTY) {
		struct generation *g = generation_begin(&c->databases[0]->timeline, false);

		v = version_begin(g, NULL, began_at);
		rc = create_tables(c, v);
		if (!rc) {
			g->outcome = v->outcome = OUTCOME_UNKNOWN;
			rc = run(c, "COMMIT");
			generation_end(g, outcome_of_commit(rc, true));
			version_end(v, g->outcome);
		}
	}
	roll_back(c);
	return rc;
}

struct bytes database_image(const struct database *d, struct generation *g, bool is_wal)
{
	struct database copy = *d;
	struct connection c = {.databases = {&copy}};
	struct version of_none = {.id = (uint32_t)sim_between(1, INT32_MAX)};
	struct version *v = g ? version_begin(g, NULL, history_now()) : &of_none;
	sqlite3_int64 len = 0;
	struct bytes image;
	uint8_t *data = NULL;

	v->outcome = OUTCOME_UNKNOWN; /* the generation's outcome decides */
	if (!sqlite3_open(":memory:", &c.db) &&
	    !run(&c, "PRAGMA page_size=%u; PRAGMA auto_vacuum=%u", d->page_bytes, d->auto_vacuum) &&
	    !create_tables(&c, v))
		data = sqlite3_serialize(c.db, "main", &len, 0);
	if (!data)
		sim_finding("cannot build a database in memory");
	image = bytes_copy(data, (size_t)len);
	sqlite3_free(data);
	connection_close(&c);
	/* The file format's write and read versions. */
	image.data[18] = image.data[19] = is_wal ? 2 : 1;
	return image;
}
