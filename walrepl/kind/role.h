/* When a program is taken for SQLite. Pure rules, for any thread.
 *
 * SQLite keeps other connections out by its own locks, whatever their style, so it may write beside them. Any other writer of a
 * database must be alone. The daemon sees only system calls, so it has to guess.
 */
#ifndef WALREPL_KIND_ROLE_H
#define WALREPL_KIND_ROLE_H

#include "walrepl.h"

/* What the flags of open(2) say. An open that can read or write is exactly one of the first seven. */
enum wrep_opener {
	WREP_OVERWRITER = 1 << 0,    /* cp, a shell, and a VFS that truncates its side files */
	WREP_CREATOR = 1 << 1,	     /* mkstemp(3) */
	WREP_APPENDER = 1 << 2,	     /* fopen(3) with "a+" */
	WREP_SQLITE_WRITER = 1 << 3, /* SQLite 3.31 and newer */
	WREP_SQLITE_READER = 1 << 4, /* the same, and `cp -a` */
	WREP_UPDATER = 1 << 5,	     /* an older SQLite, and many other programs */
	WREP_READER = 1 << 6,

	WREP_COPIER = WREP_OVERWRITER | WREP_CREATOR,
	WREP_SQLITE = WREP_SQLITE_WRITER | WREP_SQLITE_READER,
	WREP_ANY_READER = WREP_SQLITE_READER | WREP_READER,
	WREP_ANY_UPDATER = WREP_SQLITE_WRITER | WREP_UPDATER,
	/* Only these are worth a look for SQLite's lock, which costs a system call for each descriptor of the process. */
	WREP_LOCKER = WREP_ANY_UPDATER | WREP_ANY_READER | WREP_CREATOR,
};

/* Is an open with these flags one of the `openers`? */
bool wrep_opens_as(int flags, unsigned openers);

/* What a handle of a replicated file is taken for. It may gain several roles: SQLite's first pages can look like an upload, and
 * an upload's last ones like SQLite's. Only wrep_users_set_role() changes them. */
enum wrep_role {
	WREP_ROLE_CONNECTION = 1 << 0,	  /* it has SQLite's flags, and has not uploaded */
	WREP_ROLE_SQLITE = 1 << 1,	  /* it has written as SQLite does */
	WREP_ROLE_UPLOADER = 1 << 2,	  /* it has written the file as a regular one */
	WREP_ROLE_BYTE_WRITER = 1 << 3,	  /* SQLite would not write so; it caches no pages */
	WREP_ROLE_HEADER_WRITER = 1 << 4, /* it has uploaded the header of a database */
};

/* Has the handle, which may be NULL, one of these roles? */
static inline bool wrep_has_role(const struct wrep_handle *handle, unsigned roles)
{
	return handle && (handle->roles & roles);
}

#endif
