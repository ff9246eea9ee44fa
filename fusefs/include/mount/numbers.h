/* The numbers by which the kernel, and applications, know the files of the mount.
 *
 * None is ever used again, by no later mount either: SQLite looks at the number that its database's name leads to
 * before it makes a -journal, and where it is another one than that of the file it has open it writes nothing
 * ("attempt to write a readonly database"). So an application that has one of a mount that has ended does no harm to
 * the database that is called so now.
 *
 * Databases have numbers in a row of their own, in memory that the guard shares: it can name them when the daemon is
 * dead.
 */
#ifndef FUSEFS_MOUNT_NUMBERS_H
#define FUSEFS_MOUNT_NUMBERS_H

#include <stdint.h>
#include <sys/types.h>

/* The number of a database whose name has gone, or is another one's, while somebody has it open. The kernel goes on to ask
 * for its attributes when it is asked for those of the name (ops/lookup.c). SQLite does that before it makes a journal, and
 * makes none unless it hears the number that the file had when it was opened: it would be the other one's journal, which the
 * next to open that would play back. */
#define FSD_LOST_ITS_NAME (UINT64_C(1) << 62)

struct fsd_numbers;

/* Makes the counters in shared memory. Call it before the guard is forked. NULL: out of memory. */
struct fsd_numbers *fsd_numbers_new(void);

/* Lets the counters of the successor go on from these (base/carry.h). */
void fsd_numbers_carry(const struct fsd_numbers *n);

/* Returns a new inode number, from the databases' range or from that of all other files. [any thread] */
uint64_t fsd_numbers_next(struct fsd_numbers *n, bool database);

/* Returns the end of the range of inode numbers that databases have got, and its beginning in `*first`. */
uint64_t fsd_numbers_of_databases(const struct fsd_numbers *n, uint64_t *first);

/* Maps a number of either sort into its mount's range: from that mount's first number to below the next mount's. */
uint64_t fsd_numbers_place(uint64_t number);

/* Records an open -shm without passthrough, for the guard: `slot` is the descriptor of its backing file, and
 * `number` is 0 when it is closed. 0, or -EMFILE beyond a million. [one thread at a time] */
int fsd_numbers_set_shm(struct fsd_numbers *n, int slot, uint64_t number);

/* Records for the guard that the kernel forwards lock calls, so that they all fail once the mount has ended. [any thread] */
void fsd_numbers_note_cluster_locks(struct fsd_numbers *n);

/* ---- emptying the kernel's cache of a mount that has ended -------------------------------------- */

/* Applications may still have files open when a mount ends, and the kernel would serve their cached content forever. An
 * SQLite that reads such a database would find the next mount's -journal and -wal by name, and take them for its own. So
 * the cache is emptied. The application's next read or fstat then fails, and SQLite begins every transaction with one.
 *
 * All functions are safe to call in the fork of a process with threads.
 */

/* Make the kernel drop content and attributes of all databases, mapped pages included. `device` is the mount's
 * /dev/fuse; nobody answers there any more, and the connection is about to be aborted: after that some kernels take no such
 * message (7.3 says EINVAL).
 *
 * A drop waits for each page that an application is reading. So child processes make the drops, and when one is stuck the
 * next continues behind that database. On return every drop has begun, and the abort frees the stuck ones.
 * fsd_forget_databases_end() waits for them. Where the kernel allows it (6.18), it also drops what a thread of the daemon
 * has answered meanwhile. */
void fsd_forget_databases(const struct fsd_numbers *numbers, int device);
void fsd_forget_databases_end(const struct fsd_numbers *numbers, int device);

/* Returns -ENOTCONN for the EINVAL with which newer kernels refuse every notification before INIT and after the
 * connection's end, and any other `result` as it is. Every notification here but fsd_prune_inode() has called it. */
int fsd_notify_result(int device, int result);

/* Make the kernel drop content and attributes of one inode. It needs no session. 0 or -errno.
 * For a file that may still be written, use core/pages.h. */
int fsd_forget_inode(int device, uint64_t number);
/* Make it drop only the attributes. A signal handler may call this, but not libfuse, which reports errors through stdio. */
void fsd_forget_attributes(int device, uint64_t number);

/* Make the kernel take a regular file for at least `size` bytes long, which is not 0. No cached byte changes. Waits for the lock
 * of the last page, and needs no session. 0 or -errno. */
int fsd_raise_size(int device, uint64_t number, uint64_t size);

/* Make the kernel forget an inode, unless a call or descriptor uses it. 0; -EINVAL before Linux 6.18; -errno. */
int fsd_prune_inode(int device, uint64_t number);

/* Make the kernel look a name up at its next use. A name that is still right stays as it is, with what is cached and mounted
 * below it. Takes the lock of the directory, and needs no session. 0 or -errno. */
int fsd_expire_name(int device, uint64_t parent, const char *name);
/* Make the kernel drop a name at once, with all that is below it. Otherwise as fsd_expire_name(). */
int fsd_drop_name(int device, uint64_t parent, const char *name);

/* Invalidates the wal-index in each -shm below `dir`, the directory of their backing files. In WAL
 * mode SQLite goes on using its own cache for as long as the wal-index is valid.
 *
 * With cluster locks it gets an unusable header instead. To recover an invalid one, SQLite needs a lock, and it takes every
 * failed lock call on a -shm for another connection's lock. Its application would try again forever. */
void fsd_forget_wal_indexes(const struct fsd_numbers *numbers, int dir);

/* Invalidates the wal-index of inode `number` in the kernel's cache, where it is without passthrough.
 * fsd_forget_databases() does so for all that are open. 0 or -errno; -ENOENT: the kernel does not know the inode. */
int fsd_forget_cached_wal_index(int device, uint64_t number);

/* ---- descriptors that bypass the kernel's cache ------------------------------------------------- */

/* Where FUSE reads through iomap, as in Linux 7.3, a read through the page cache turns every error into EIO. SQLite reports
 * that as a damaged database, and it makes no other call in the middle of a statement. A direct read keeps its error. So the
 * applications' descriptors get O_DIRECT before their reads begin to fail.
 *
 * Nothing else reaches a running statement. The kernel asks for attributes only before a read beyond its size. A smaller size
 * would give a concurrent read the end of the file, which SQLite takes for zeros.
 */

struct fsd_bypass {
	uint64_t number; /* of the file; 0: all files of the mount, in all processes */
	int processes_fd; /* with a number: the IDs of the processes can be read from it without waiting */
	unsigned device; /* the minor number of the mount */
	pid_t daemon;	 /* its descriptors stay as they are */
	bool is_undone;	 /* clear the flag: the handles stay valid after all */
};

/* Sets O_DIRECT on each descriptor of the file, in the processes that the caller may trace. It can wait for a process that is
 * in execve(2). The caller must exit afterwards: it is left with copies of the descriptors, whose close waits for the mount.
 * Safe to call in the fork of a process with threads. */
void fsd_bypass_cache(const struct fsd_bypass *request);

/* Gives the dying daemon's SCHED_IDLE threads the normal policy. A FUSE queue's thread can be killed while it replies as one
 * (fusefs/libfuse/0009-*.patch). Beside busy programs it would then keep the port and the data directory for seconds.
 * Safe to call in the fork of a process with threads. */
void fsd_raise_threads(pid_t daemon);

#endif
