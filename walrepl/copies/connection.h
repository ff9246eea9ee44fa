/* A connection of the commands' own SQLite to an application's database.
 *
 * A schema can name collations and functions that only the application has. SQLite compiles no check without them, and sometimes
 * does not even load the schema. So the connection gets a placeholder for each, which records that it was called.
 */
#ifndef WALREPL_COPIES_CONNECTION_H
#define WALREPL_COPIES_CONNECTION_H

#include <sqlite3.h>
#include "copies.h"

/* Opens a connection, with the `flags` of sqlite3_open_v2(). 0, or -errno with a line and `*db` NULL. Use sqlite3_close(). */
int wrep_connection_open(const char *path, int flags, sqlite3 **db,
			 char problem[WREP_PROBLEM_SIZE]);

/* Turns SQLite's error `rc` into a line and -errno, which is -EUCLEAN for damage. `db` may be NULL. */
int wrep_connection_fail(sqlite3 *db, int rc, char problem[WREP_PROBLEM_SIZE]);

/* Runs a statement, and copies the first column of its first row, if there is one. Returns SQLite's result code. */
int wrep_connection_ask(sqlite3 *db, const char *sql, char *out, size_t size);

/* The placeholder that the last wrep_connection_ask() has called, such as "collation backwards"; or NULL. After such a call the
 * answer means nothing. The text lasts as long as the connection. */
const char *wrep_connection_lacked(sqlite3 *db);

#endif
