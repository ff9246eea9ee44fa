/* Is a database sound, damaged, or not fully checkable without its application?
 *
 * SQLite's integrity check first walks the pages of all tables and indexes, and counts their entries. That needs nothing of the
 * application. Then it compares rows with indexes and constraints. If it calls a placeholder there (connection.h), each table is
 * checked by itself, and a table that calls one is checked without its indexes and CHECK constraints.
 *
 * Only the walk judges the file format, and so proves damage. The rest is the opinion of this SQLite: another version may compute
 * another value for an index or a constraint, and another engine may have another syntax.
 *
 * SQLite can check nothing of an encrypted database. But a plain one whose page 1 is damaged can look like one. So all other
 * pages have to look like ciphertext too (sqlite/cipher.h).
 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "copies/connection.h"
#include "copies/raw.h"
#include "scope.h"
#include "sqlite/cipher.h"

#define PAGE_FINDING "*** in database " /* begins the result of the walk */

struct check {
	sqlite3 *db;
	char *problem;
	unsigned unchecked; /* tables; `problem` names the first, */
	bool has_objection; /* or else SQLite's first objection */
};

/* Notes what this SQLite objects to. The user learns of that rather than of a part that needs the application. */
static int note_objection(struct check *c, const char *text)
{
	if (!c->has_objection)
		snprintf(c->problem, WREP_PROBLEM_SIZE,
			 "SQLite %s reports \"%.300s\", which is damage only if the application's "
			 "own version or engine agrees",
			 sqlite3_libversion(), text);
	c->has_objection = true;
	return WREP_CHECKED_IN_PART;
}

/* Runs `pragma` on one table, or on all for NULL. Returns as wrep_check_database(), but a placeholder's call gets no line. */
static int run(struct check *c, const char *pragma, const char *table)
{
	char answer[WREP_PROBLEM_SIZE] = "";
	char *sql = sqlite3_mprintf(table ? "PRAGMA %s(%Q)" : "PRAGMA %s(1)", pragma, table);
	int rc;

	if (!sql)
		return wrep_connection_fail(NULL, SQLITE_NOMEM, c->problem);
	rc = wrep_connection_ask(c->db, sql, answer, sizeof(answer));
	sqlite3_free(sql);
	/* An expression may fail with these, or may not compile. */
	const bool is_refused = (rc & 0xff) == SQLITE_ERROR || rc == SQLITE_TOOBIG;

	if (rc != SQLITE_OK && !is_refused)
		return wrep_connection_fail(c->db, rc, c->problem);
	if (wrep_connection_lacked(c->db))
		return WREP_CHECKED_IN_PART;
	if (!strcmp(answer, "ok"))
		return 0;
	if (strncmp(answer, PAGE_FINDING, strlen(PAGE_FINDING)) != 0)
		return note_objection(c, is_refused ? sqlite3_errmsg(c->db) : answer);
	memcpy(c->problem, answer, sizeof(answer));
	return -EUCLEAN;
}

static int check_table(struct check *c, const char *table)
{
	int rv = run(c, "integrity_check", table);

	if (rv != WREP_CHECKED_IN_PART)
		return rv;
	if (!c->unchecked++ && !c->has_objection)
		snprintf(c->problem, WREP_PROBLEM_SIZE,
			 "the table %.200s needs the application's %.200s", table,
			 wrep_connection_lacked(c->db));
	sqlite3_exec(c->db, "PRAGMA ignore_check_constraints=ON", NULL, NULL, NULL);
	rv = run(c, "quick_check", table);
	sqlite3_exec(c->db, "PRAGMA ignore_check_constraints=OFF", NULL, NULL, NULL);
	return rv < 0 ? rv : 0;
}

/* Counts a virtual table as unchecked: this SQLite has no extensions. It checks the ordinary tables that hold its data. */
static int note_virtual_table(struct check *c, const char *table)
{
	if (!c->unchecked++ && !c->has_objection)
		snprintf(c->problem, WREP_PROBLEM_SIZE,
			 "the virtual table %.200s needs its extension", table);
	return 0;
}

/* Calls `each` for the tables that `query` names. It reads all names first, because a PRAGMA can end a running statement. */
static int each_table(struct check *c, const char *query,
		      int (*each)(struct check *c, const char *table))
{
	char **names = NULL;
	int count = 0;
	const int rc = sqlite3_get_table(c->db, query, &names, &count, NULL, NULL);
	int rv = rc == SQLITE_OK ? 0 : wrep_connection_fail(c->db, rc, c->problem);

	for (int i = 1; i <= count && !rv; i++)
		rv = each(c, names[i]);
	sqlite3_free_table(names);
	return rv;
}

static bool is_blank(const uint8_t *page, size_t len)
{
	return !page[0] && !memcmp(page, page + 1, len - 1);
}

// NOLINTBEGIN(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
/* Checks that all further pages look encrypted. SQLite may leave blank a page that it freed at once, but never page 2. */
static int check_ciphertext(struct wrep_raw *r, char problem[WREP_PROBLEM_SIZE])
{
	AUTO_FREE uint8_t *page = malloc(r->page_size);
	unsigned blank = 0;
	int rv;

	if (!page)
		return wrep_connection_fail(NULL, SQLITE_NOMEM, problem);
	rv = wrep_raw_begin(r, problem);
	for (uint64_t pgno = 2; pgno <= r->page_count && !rv; pgno++) {
		rv = wrep_raw_read(r, (uint32_t)pgno, page, problem);
		if (rv || pgno == wrep_lock_page(r->page_size) ||
		    wrep_cipher_page_is_encrypted(page, r->page_size, r->reserved_bytes))
			continue;
		if (pgno > 2 && is_blank(page, r->page_size)) {
			blank++;
			continue;
		}
		snprintf(problem, WREP_PROBLEM_SIZE,
			 "it is damaged: page 1 looks encrypted, but page %u does not",
			 (unsigned)pgno);
		rv = -EUCLEAN;
	}
	if (rv)
		return rv;
	if (blank)
		snprintf(problem, WREP_PROBLEM_SIZE,
			 "it looks encrypted, and only the key tells whether its blank pages (%u) "
			 "are free ones",
			 blank);
	else
		snprintf(problem, WREP_PROBLEM_SIZE,
			 "it looks encrypted, so its content needs the key");
	return WREP_CHECKED_IN_PART;
}
// NOLINTEND(clang-analyzer-unix.Malloc)

#define TABLES "SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT NULL"

int wrep_check_database(const char *path, char problem[WREP_PROBLEM_SIZE])
{
	struct check c = {.problem = problem};
	struct wrep_raw *raw = NULL;
	int rv = wrep_connection_open(path, SQLITE_OPEN_READWRITE, &c.db, problem);

	if (!rv)
		rv = wrep_raw_open(&raw, c.db, problem);
	if (raw && !raw->is_dialect) {
		snprintf(problem, WREP_PROBLEM_SIZE,
			 "its header names a file format that SQLite cannot read");
		rv = raw->is_foreign ? WREP_CHECKED_IN_PART : check_ciphertext(raw, problem);
		wrep_raw_close(raw);
		sqlite3_close(c.db);
		return rv;
	}
	if (raw) {
		rv = note_objection(&c, sqlite3_errmsg(c.db));
		/* SQLite then passes over such definitions. A check of all pages would call theirs unused. */
		sqlite3_exec(c.db, "PRAGMA writable_schema=ON", NULL, NULL, NULL);
		wrep_raw_close(raw);
	}
	if (!rv)
		rv = run(&c, "integrity_check", NULL);
	if (rv == WREP_CHECKED_IN_PART)
		rv = each_table(&c, TABLES " AND rootpage > 0", check_table);
	if (!rv)
		rv = each_table(&c, TABLES " AND rootpage = 0", note_virtual_table);
	sqlite3_close(c.db);
	if (rv || !(c.unchecked || c.has_objection))
		return rv;
	if (c.unchecked > 1 && !c.has_objection) {
		const size_t len = strlen(problem);

		snprintf(problem + len, WREP_PROBLEM_SIZE - len, " (the first of %u such tables)",
			 c.unchecked);
	}
	return WREP_CHECKED_IN_PART;
}
