/* The files that a connection stands on, and whom it tells of changes: given by whoever opens it. Private to
 * walrepl. All calls come from the connection's thread.
 */
#ifndef WALREPL_SQLITE_CONN_HOST_H
#define WALREPL_SQLITE_CONN_HOST_H

#include <stdint.h>
#include "walrepl.h"

/* What the connection is about to do to a backing file. */
struct wrep_conn_write {
	enum wrep_conn_step {
		WREP_CONN_RESTART, /* empty the -wal `fd`, or replace its header */
		WREP_CONN_RECOVER, /* rebuild the wal-index from the -wal */
		WREP_CONN_APPEND, /* begin a transaction in the -wal with the frame header `bytes` */
		WREP_CONN_CHECKPOINT, /* copy a page of the -wal into the database file */
		WREP_CONN_PAGE,	      /* write a page of a transaction into the database file */
	} step;
	int fd, database_fd;
	const void *bytes;
	size_t len;
	uint64_t off;
};

struct wrep_conn_host {
	int data_fd, shm_fd; /* directories of the backing files */
	bool cached_shm;     /* as in struct wrep_config */
	bool cluster_locks;  /* the same */
	bool may_veil;	     /* wrep_conn_veil() may be called */
	/* As in struct wrep_host; names as in the mount. A file descriptor or -errno. */
	int (*mounted_open)(void *ctx, const char *name, int flags);
	/* With cluster locks: a reference to the WREP_DB or WREP_SHM that was just opened, or NULL if it is gone; and its end. */
	struct wrep_file *(*take_file)(void *ctx, enum wrep_kind kind);
	void (*drop_file)(struct wrep_file *file);
	/* Sets a lock on that file as F_OFD_SETLK would, but without a request. 0, -EBUSY or -errno. */
	int (*lock)(struct wrep_file *file, int type, struct wrep_bytes bytes);
	/* Drop what the kernel keeps of the WREP_DB or WREP_WAL, before SQLite goes on. */
	void (*invalidate)(void *ctx, enum wrep_kind kind, uint64_t off, uint64_t len);
	/* As in struct wrep_host, of one of these. `fd`: of mounted_open. */
	int (*settle)(void *ctx, enum wrep_kind kind, int fd);
	/* The backing file of the WREP_WAL or WREP_SHM was unlinked, because the database left WAL
	 * mode. Nobody has the database open. May be NULL. */
	void (*removed)(void *ctx, enum wrep_kind kind);
	/* Does a replicated file have this name of the -wal? May be NULL. */
	bool (*is_taken)(void *ctx, const char *name);
	/* Called with true before the backing -wal is created, and with false afterwards. May be NULL. */
	void (*creating)(void *ctx, bool begins);
	/* Called with true before the -shm is mapped, and with false after that has ended. May be NULL. */
	void (*maps_shm)(void *ctx, bool maps);
	/* Admits a step in the -wal, or writes the page. 0; -EBUSY: refused, because the wal-index is wrong or a file is damaged;
	 * -errno of the write. NULL admits everything. */
	int (*write)(void *ctx, const struct wrep_conn_write *write);
	void *ctx;
};

#endif
