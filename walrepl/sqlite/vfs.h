/* The files and the locks beneath the daemon's own SQLite connection to one database. Private to
 * walrepl; used by conn.c alone, and like it by one thread.
 *
 * SQLite reads, writes and maps the backing files in the data directory. It locks the same files opened
 * through the mount, because only there do its locks meet those of applications. The locks are OFD locks: they belong to the descriptor, neither to the process nor
 * to any other code in it that opens and closes the same file.
 *
 * With cluster locks the daemon keeps all locks itself, and only the fence takes the way through the mount.
 *
 * (A child process that keeps the descriptors keeps the locks: they are all close-on-exec.)
 *
 * On the same descriptors conn.c holds locks of its own (the fence, and those for writing the
 * database directly). The kernel sees the union: what SQLite gives back stays locked while it is
 * held here, and the other way round.
 */
#ifndef WALREPL_SQLITE_VFS_H
#define WALREPL_SQLITE_VFS_H

#include <stdbool.h>
#include <stdint.h>
#include "sqlite/conn_host.h"

struct wrep_vfs;

/* Opens the backing database and, through the mount, the file to lock. 0 or -errno. */
int wrep_vfs_open(struct wrep_vfs **out, const char *name, const struct wrep_conn_host *host);
/* Frees the VFS, and drops every lock. The SQLite connection is closed already. */
void wrep_vfs_close(struct wrep_vfs *v);

/* For sqlite3_open_v2(): the file name and the name of the VFS that serves this database only. */
const char *wrep_vfs_filename(const struct wrep_vfs *v);
const char *wrep_vfs_name(const struct wrep_vfs *v);

/* The temporary cause of the last SQLITE_CANTOPEN: no descriptor or no space (wrep_is_shortage()),
 * or -EBUSY if the file was just removed. Else 0. */
int wrep_vfs_transient_error(const struct wrep_vfs *v);

/* A call beneath SQLite that failed. */
struct wrep_vfs_failure {
	const char *call; /* NULL: none has */
	int error;	  /* an errno; 0: the call did too little */
	int code;	  /* SQLite was told */
};

/* Returns the last failure, and clears it. */
struct wrep_vfs_failure wrep_vfs_take_failure(struct wrep_vfs *v);

/* The backing database; owned by the VFS. */
int wrep_vfs_database_fd(const struct wrep_vfs *v);

/* For writes that bypass SQLite: makes the database file at least `size` bytes long, and makes sure that the kernel knows.
 * Returns an SQLite result code. SQLITE_BUSY: the kernel accepts no size while an application's truncation is waiting. */
int wrep_vfs_grow_database(struct wrep_vfs *v, uint64_t size);

/* Writes a page into the database file, through the host's `write`. Returns as that. */
int wrep_vfs_write_page(struct wrep_vfs *v, enum wrep_conn_step step, const void *page, size_t len,
			uint64_t off);
/* Where SQLite's writes to the -wal have ended since the last call. Call it after each transaction. */
uint64_t wrep_vfs_take_wal_end(struct wrep_vfs *v);

/* ---- conn.c's own locks ---- */

/* The locks that conn.c may hold. They are bytes of the database file (formats.h), but WREP_HOLD_WAL_WRITE is
 * byte 120 of the -shm (section 2.3 of the WAL-index format). */
#define WREP_HOLD_RESERVED 1u  /* the intention to write: keeps writers out */
#define WREP_HOLD_PENDING 2u   /* keeps new readers out */
#define WREP_HOLD_EXCLUSIVE 4u /* there are no readers */
#define WREP_HOLD_WAL_WRITE 8u /* keeps writers of a database in WAL mode out */
#define WREP_HOLD_SHARED 16u   /* no page is written; only while SQLite is not attached */
#define WREP_HOLD_DATABASE \
	(WREP_HOLD_RESERVED | WREP_HOLD_PENDING | WREP_HOLD_EXCLUSIVE | WREP_HOLD_SHARED)

/* Take one lock, without waiting. 0 (also when held already), -EBUSY, -errno. WREP_HOLD_WAL_WRITE
 * needs the -shm, see wrep_vfs_in_wal(). */
int wrep_vfs_hold(struct wrep_vfs *v, unsigned lock);
/* As wrep_vfs_hold() for WREP_HOLD_RESERVED or WREP_HOLD_WAL_WRITE, but waits up to `ns` for the lock. */
int wrep_vfs_await(struct wrep_vfs *v, unsigned lock, uint64_t ns);
void wrep_vfs_drop(struct wrep_vfs *v, unsigned locks);
unsigned wrep_vfs_held(const struct wrep_vfs *v);
/* Does another connection hold RESERVED? 1, 0 or -errno. */
int wrep_vfs_has_writer(const struct wrep_vfs *v);

/* Veils the wal-index, to which SQLite is attached, and keeps applications from recovering or checkpointing it; or ends that.
 * With cluster locks that is the caller's task, and only the header is veiled.
 * 0; -EBUSY: an application has one of the locks, so only the header is veiled; -errno. */
int wrep_vfs_veil(struct wrep_vfs *v, bool veils);

/* Has SQLite attached to the wal-index? */
bool wrep_vfs_in_wal(const struct wrep_vfs *v);

/* Have SQLite's changes reached a cached -shm? SQLITE_OK, or the error, once. Ask after each call
 * of SQLite's, because it ignores the result of an unlock. */
int wrep_vfs_shm_result(struct wrep_vfs *v);

/* With `keep`, SQLite finds the checkpoint lock taken, and so does not restart the -wal
 * (sqlite/0002-*.patch). */
void wrep_vfs_keep_wal(struct wrep_vfs *v, bool keep);

#endif
