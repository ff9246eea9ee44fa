/* The abilities of the kernel's FUSE, asked before anything is mounted or written. */
#ifndef FUSEFS_KERNEL_H
#define FUSEFS_KERNEL_H

#include <stdbool.h>
#include "base/log.h"
#include "raftlog.h"

#define FSD_FUSECTL "/sys/fs/fuse/connections"

/* Whether to use a kernel feature that has a fallback: where it exists, always (or fail), or never. */
enum fsd_use { FSD_USE_AUTO, FSD_USE_ON, FSD_USE_OFF };

/* Is /dev/fuse there, and may this process make a FUSE file system? 0, or -errno with one line. `*no_passthrough`
 * gets NULL if FUSE passthrough can be used, or else the cause and the remedy, as a constant string. */
int fsd_kernel_check(const char **no_passthrough, char errmsg[FSD_ERRMSG_SIZE]);

/* Would fsd_kernel_uring() find FUSE over io_uring usable? Changes nothing. 0, or -errno with "cause; remedy". */
int fsd_kernel_uring_check(char why[RLOG_ERRMSG_SIZE]);

/* Can requests go over io_uring, as they shall but with FSD_USE_OFF? Changes nothing. `*use` gets the answer; 0, or -errno
 * with one line when FSD_USE_ON was asked for and cannot be. */
int fsd_kernel_uring(enum fsd_use wish, bool *use, char errmsg[FSD_ERRMSG_SIZE]);

/* Read and set the fuse module's parameter enable_uring, which applies to the whole machine. Setting returns 0 or -errno, and is
 * safe in the fork of a process with threads. */
bool fsd_kernel_uring_is_on(void);
int fsd_kernel_switch_uring(bool on);
/* The file that a daemon locks with flock(2) while it reads or sets that parameter. A descriptor or -errno. */
int fsd_kernel_open_uring_lock(void);

/* The machine's possible processors, or those that are online; -errno. */
long fsd_kernel_count_processors(bool only_online);

/* Will libfuse make a queue for each possible processor? Once INIT has agreed on io_uring, the kernel holds every request
 * back until it has them all, but glibc 2.34 counts only the processors that are present. */
bool fsd_kernel_gets_all_queues(void);

/* The longest time for which the sysctls fs.fuse.*_request_timeout let a new connection leave a request unanswered, if
 * its INIT names this value. Later the kernel aborts the connection. 0: there is no limit. */
unsigned fsd_kernel_request_timeout_s(void);

/* A directory on a tmpfs of our own, mounted nowhere: it goes with the process. A descriptor, or
 * -errno with one line. */
int fsd_kernel_tmpfs(char errmsg[FSD_ERRMSG_SIZE]);

/* The file that aborts a FUSE connection when something is written to it: all its requests fail
 * then. It belongs to this connection for as long as it is open, not to its number. Safe to call in
 * the fork of a process with threads. A descriptor or -errno. */
int fsd_kernel_open_abort(unsigned connection);

/* Open `path` in a new instance of a file system of the kernel's, such as tracefs, that nobody else sees. Where the
 * kernel refuses a new fusectl, the one at FSD_FUSECTL serves. A descriptor, or -errno. */
int fsd_kernel_open_in(const char *type, const char *path, int flags);

#endif
