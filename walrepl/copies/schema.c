/* The hash of a database's schema, which shows a migration. See copies.h. */
#include <string.h>
#include <xxhash.h>
#include "copies/connection.h"

#define BUSY_MS 2000
/* With writable_schema, SQLite passes over definitions that it cannot parse. */
#define DEFINITIONS                  \
	"PRAGMA writable_schema=ON;" \
	"SELECT sql FROM sqlite_schema WHERE name NOT GLOB 'sqlite_*'; PRAGMA user_version"

static int add_row(void *sum, int count, char **values, char **names)
{
	if (values[0] && strcmp(values[0], "0") != 0)
		*(uint64_t *)sum += XXH64(values[0], strlen(values[0]), 0);
	return 0;
}

int wrep_hash_schema(const char *path, uint64_t *out)
{
	char problem[WREP_PROBLEM_SIZE];
	sqlite3 *db;
	int rc, rv = wrep_connection_open(path, SQLITE_OPEN_READWRITE, &db, problem);

	*out = 0;
	if (rv)
		return rv;
	sqlite3_busy_timeout(db, BUSY_MS);
	rc = sqlite3_exec(db, DEFINITIONS, add_row, out, NULL);
	rv = rc == SQLITE_OK ? 0 : wrep_connection_fail(db, rc, problem);
	sqlite3_close(db);
	return rv;
}
