/* See engine.h. */
#include "engine.h"

#include <sqlite3.h>

const char *wrep_sqlite_version(void)
{
	return sqlite3_libversion();
}
