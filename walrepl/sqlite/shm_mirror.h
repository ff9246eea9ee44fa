/* A private copy of a wal-index, kept in step with a -shm that the daemon must not map.
 *
 * Without FUSE passthrough the wal-index is the kernel's cache of the mounted -shm. A process that maps a file of its
 * own FUSE mount can deadlock: a store or munmap(2) waits for writeback while it holds the mmap lock, which the thread
 * that has to answer the WRITE request may need. A killed daemon would wait for that writeback for ever. So the
 * daemon's SQLite works on private memory, and the VFS moves the changes with pread(2) and pwrite(2) wherever SQLite's
 * protocol orders its accesses: at each lock, unlock and memory barrier.
 *
 * A mirror also lets the daemon's SQLite use a wal-index that is veiled to all others.
 *
 * One thread uses a mirror. Functions return 0 or -errno. After a failure, store and load only repeat the error until
 * wrep_shm_mirror_take_error() is called.
 */
#ifndef WALREPL_SQLITE_SHM_MIRROR_H
#define WALREPL_SQLITE_SHM_MIRROR_H

#include <stddef.h>
#include "sqlite/wal_index.h"

struct wrep_shm_mirror;

/* Makes a mirror of the -shm `fd`, which stays the caller's. NULL: out of memory. */
struct wrep_shm_mirror *wrep_shm_mirror_new(int fd);
/* Frees the mirror. NULL is allowed. */
void wrep_shm_mirror_free(struct wrep_shm_mirror *m);

/* Read the next `bytes` of the file into `memory`, as many as in each call. It must last until the mirror is freed. */
int wrep_shm_mirror_add(struct wrep_shm_mirror *m, size_t bytes, void *memory);

/* Write SQLite's changes to the file: before it releases a lock, and at a barrier. `writer`: SQLite holds the WAL write
 * lock, so the hash tables may have changed. */
int wrep_shm_mirror_store(struct wrep_shm_mirror *m, bool writer);

/* Read the changes of other processes: after SQLite has taken a lock, and at a barrier. Call store first. */
int wrep_shm_mirror_load(struct wrep_shm_mirror *m);

/* Has the next load read the hash tables again. Call it after taking the WAL write lock: a writer
 * that rolled back or died has changed them, but not the header. */
void wrep_shm_mirror_reload_tables(struct wrep_shm_mirror *m);

/* Veils the file's wal-index and keeps it so, or ends that. The mirror shows no veil. Call it between SQLite's transactions.
 * To begin or end WREP_VEIL_ALL, hold locks that keep the read marks from changing. */
int wrep_shm_mirror_veil(struct wrep_shm_mirror *m, enum wrep_veil veil);

/* The failure since the last call, or 0. Changes that were not stored are dropped. Call between SQLite's transactions. */
int wrep_shm_mirror_take_error(struct wrep_shm_mirror *m);

#endif
