/* SQLite for the simulated applications. */
#ifndef TESTS_SIM_CLIENTS_SQLITE_OS_H
#define TESTS_SIM_CLIENTS_SQLITE_OS_H

/* Initializes SQLite. Its default VFS then opens "/NAME" as NAME in the mount of the calling process. */
void sqlite_os_init(void);

/* Call this before a thread opens or attaches a database. */
void sqlite_os_begin_open(void);

#endif
