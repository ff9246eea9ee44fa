/* The file system's part of a reload, in which the daemon replaces itself under open files. It needs cluster locks.
 *
 *	predecessor                                       successor
 *	fsd_gate_close() ── fails: nothing has changed    fsd_adopt_begin(), before its session starts
 *	fsd_record_write()                                walrepl opens, and the clone is there
 *	walrepl stops and closes; execve ───────────────→ fsd_adopt(), and fsd_gate_open()
 *
 * Every transaction begins with a lock call, so the gate can wait for a moment without any. The record then needs only
 * what the kernel refers to: inodes, handles and idle locks.
 */
#ifndef FUSEFS_RELOAD_H
#define FUSEFS_RELOAD_H

#include "mount/connection.h"
#include "mount/mount.h"

/* A program adopts only from records of its own version. */
#define FSD_RECORD_VERSION 1

/* Lets the transactions end, commits the open regular files, and holds all requests of applications from then on. The
 * daemon's own requests go on, but its applier is frozen. 0; or -errno with a line that names program, process and file, and the gate is open again.
 * `*since_ms` gets the time from which programs wait. [any thread that may wait; one at a time] */
int fsd_gate_close(struct fsd *fs, unsigned timeout_ms, uint64_t *since_ms,
		   char errmsg[FSD_ERRMSG_SIZE]);
/* Serves the held requests, and all later ones. [any thread that may wait] */
void fsd_gate_open(struct fsd *fs);
/* The gate as a filter of the connection, whose argument is `fs`. In a successor it holds everything at first. */
fsd_filter fsd_gate_filter;

/* Writes the record to the empty file `fd`, behind the closed gate and before walrepl stops. It changes nothing, so the
 * gate may still open again. Until then, the descriptors that it names lack FD_CLOEXEC. 0, or -errno with one line. [any thread that may wait] */
int fsd_record_write(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE]);

/* Reads the record from the beginning of `fd`, and reserves its numbers. It needs fs->handles and fs->shm_fd,
 * and must come before walrepl opens and before the first request. 0, or -errno with one line. [main thread] */
int fsd_adopt_begin(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE]);
/* Adds the record's locks to the configuration of walrepl, if there is a record. [main thread] */
void fsd_adopt_configure(struct wrep_config *config);
/* Waits until the node has caught up, and then repeats the opens and locks. A handle or lock that cannot be regained fails
 * from then on, and the log names it. The gate stays closed. 0, or -errno with one line: the mount cannot go on. [main thread] */
int fsd_adopt(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE]);

#endif
