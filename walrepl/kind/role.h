/* When a program is taken for SQLite. Pure rules, for any thread.
 *
 * SQLite keeps other connections out by its own locks, whatever their style, so it may write beside them. Any other writer of a
 * database must be alone. The daemon sees only system calls, so it guesses: from the flags of an open, from the roles that the
 * handle has gained so far, and from the evidence of each change. txn/writer.c gathers that.
 */
#ifndef WALREPL_KIND_ROLE_H
#define WALREPL_KIND_ROLE_H

#include "sqlite/formats.h"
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
	/* Only these are worth a look for SQLite's lock. */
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

static inline bool wrep_hold_is_exclusive(enum wrep_hold hold)
{
	return hold >= WREP_HOLD_KEPT;
}

/* Why a change is judged. A wrong guess does different harm in each place, so each needs its own amount of proof. */
enum wrep_purpose {
	WREP_FOR_SHAPE,	       /* Could SQLite make such a change at all? */
	WREP_FOR_SPILL,	       /* May this change of a regular file be a page that SQLite spills? */
	WREP_FOR_FIRST_COMMIT, /* Does it begin the commit that makes a database of such pages? */
	WREP_FOR_COMMIT,   /* Does it begin the commit of spilled pages that looked like a copy? */
	WREP_FOR_NEW_COPY, /* It has begun a copy. May it be SQLite's, without locks and a journal? */
	WREP_FOR_COPY,	   /* May a later change of that copy be SQLite's? */
	WREP_FOR_UPLOAD,   /* Is it SQLite's, and so no part of an upload (txn/upload.h)? */
	WREP_FOR_JOINED,   /* Is it SQLite's, and so may follow a join (txn/joined.h)? */
	WREP_FOR_ADMISSION, /* Does it belong to a transaction of SQLite's, or to a copy? */
	WREP_FOR_FORECAST,  /* Will it, judged in advance? Not if the handle appends. */
};

struct wrep_evidence {
	const struct wrep_handle *handle;
	const uint8_t *bytes; /* NULL with `len` 0: a truncation to `off` */
	size_t len;
	uint64_t off;
	bool has_thread; /* false for a mapping, or a process that the daemon cannot see */
	/* The file: */
	uint32_t page_size; /* 0: it is empty */
	bool is_database, is_wal_mode, has_transaction, has_hot_journal, uses_wal;
	bool has_new_commit; /* of SQLite's, since the handle's open */
	bool is_whole;	     /* after a truncation in a copy: it is a complete database */
	/* As written so far; only for a write over it. Only WREP_FOR_COMMIT needs it without `knows_locks`. */
	uint8_t header[WREP_DB_HEADER_BYTES];
	/* Finding the writer's locks costs a system call for each of its descriptors. */
	bool knows_locks, has_dot_lock;
	enum wrep_hold hold;
};

enum wrep_role_verdict { WREP_NOT_SQLITE, WREP_BY_SQLITE, WREP_UP_TO_LOCKS };

/* Judges whether the change is SQLite's. After WREP_UP_TO_LOCKS, ask again with `knows_locks`. */
enum wrep_role_verdict wrep_role_judge(enum wrep_purpose purpose, const struct wrep_evidence *e);

#endif
