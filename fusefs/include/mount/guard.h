/* The guard: a tiny process that sees to it that a killed daemon ends.
 *
 * The daemon opens files of its own mount, and tells the kernel to drop cached ranges of it. Killed
 * while one of its threads waits for such a thing, that thread waits for good: the others, who
 * would answer, are dead; but /dev/fuse, whose closing would end all requests, stays open, because
 * the waiting thread shares the table of open files. Mount and data directory would stay locked
 * until somebody aborts the connection by hand. The guard is that somebody.
 *
 * It has one end of a socket, the connection's `abort` file, and the mount. That file belongs to one
 * connection, never to a later one under the same number, and has no effect once the connection is
 * gone. The mount it keeps until the daemon is gone (guard.c says why).
 *
 * However the daemon ended, the guard makes all descriptors bypass the cache, and the kernel forget the databases (numbers.h).
 */
#ifndef FUSEFS_GUARD_H
#define FUSEFS_GUARD_H

#include <stdint.h>
#include <sys/types.h>
#include "base/log.h"

#define FSD_GUARD_NAME "fsd-guard" /* of the process */

struct fsd_guard;
struct fsd_numbers;

/* Make the guard. Before /dev/fuse is opened; nothing is guarded yet. 0, or -errno with one line: then `*out` is
 * NULL. It is never freed, since a crash may still want it. [main thread] */
int fsd_guard_start(struct fsd_guard **out, const struct fsd_numbers *of_files,
		    char errmsg[FSD_ERRMSG_SIZE]);

/* Has the guard switch FUSE over io_uring on, and off again. Meanwhile it keeps `lock_fd`, which stays the caller's, and it
 * switches off by itself if the daemon dies. 0 or -errno. [main thread] */
int fsd_guard_uring_on(struct fsd_guard *guard, int lock_fd);
int fsd_guard_uring_off(struct fsd_guard *guard);

/* Guard the connection of this number, which is the minor number of the mount's st_dev, from now on,
 * against a crash of the daemon too. At most once, while nobody uses the mount. 0 or -errno.
 * [main thread] */
int fsd_guard_watch(struct fsd_guard *guard, unsigned connection);

/* In the place of that, for a daemon without a mount: a crash is logged all the same. */
void fsd_guard_log_crashes(void);

enum fsd_guarded {
	FSD_GUARDED_MOUNT,
	FSD_GUARDED_DEVICE, /* /dev/fuse */
	FSD_GUARDED_SHM,    /* the directory of the -shm's backing files */
};

/* Keep what `fd` refers to until the daemon is gone, or the guard is stopped. `fd` stays the caller's. At
 * any time after fsd_guard_watch(), each at most once. 0 or -errno. [main thread] */
int fsd_guard_hold(struct fsd_guard *guard, enum fsd_guarded what, int fd);

/* Is the page at `off` of the mounted file `fd` in the kernel's cache and up to date? 1, 0 or -errno.
 *
 * Only mincore(2) tells that. But munmap(2) waits until the file's dirty pages are written back, and meanwhile no other
 * thread of the process can allocate memory. In the daemon that is a deadlock, so a child of the guard looks.
 * [one thread at a time, which the mount does not wait for] */
int fsd_guard_has_page(struct fsd_guard *guard, int fd, uint64_t off);

/* Makes the descriptors of the file with that number bypass the kernel's cache, or use it again, in `count` processes. The number 0
 * means all files in all processes. numbers.h says why. A child of the guard does that, because it can get stuck; this call then
 * gives up after two seconds. [any thread that serves no request] */
void fsd_guard_bypass_cache(struct fsd_guard *guard, uint64_t number, bool on,
			    const pid_t *processes, size_t count);

/* Does that thread belong to the guard or its children? Their close of an application's handle is not the application's.
 * [any thread] */
bool fsd_guard_has_thread(const struct fsd_guard *guard, pid_t tid);

/* Abort the connection, and make the kernel forget the databases: now. [any thread] */
void fsd_guard_abort(struct fsd_guard *guard);

/* Just before the execve(2) of a reload: makes the guard wait for the successor (base/carry.h). [main thread] */
void fsd_guard_carry(struct fsd_guard *guard);
/* In the successor, once its own guard holds everything: ends the predecessor's. [main thread] */
void fsd_guard_relieve_previous(void);

/* End the guard, and wait until it is gone. The connection is aborted, if it is still there. Does
 * nothing to NULL. [main thread] */
void fsd_guard_stop(struct fsd_guard *guard);

/* In place of a guard that was killed too, before somebody looks at a mount: if one of ours is at
 * `mountpoint` (absolute, resolved), and its daemon was killed and hangs, abort its connection. */
void fsd_guard_stand_in(const char *mountpoint);

#endif
