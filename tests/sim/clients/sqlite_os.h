/* SQLite for the simulated applications. */
#ifndef TESTS_SIM_CLIENTS_SQLITE_OS_H
#define TESTS_SIM_CLIENTS_SQLITE_OS_H

#include <stdint.h>

/* Initializes SQLite. Its default VFS then opens "/NAME" as NAME in the mount of the calling process. */
void sqlite_os_init(void);

/* Call this before a thread opens or attaches a database. */
void sqlite_os_begin_open(void);

/* The calling thread reads the database at `path`, in a transaction that began at `began_at` (history.h). Returns the moment as
 * of which the manual promises fresh data. That is `began_at`, unless the transaction shares an older lock of another thread. */
uint64_t sqlite_os_locked_at(const char *path, uint64_t began_at);

#endif
