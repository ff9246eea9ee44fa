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

#include "mount/mount.h"

/* A program adopts only from records of its own version. */
#define FSD_RECORD_VERSION 1

/* Lets the transactions end, commits the open regular files, and holds all requests of applications from then on. The
 * daemon's own requests go on. 0; or -errno with a line that names program, process and file, and the gate is open again.
 * [any thread that may wait; one at a time] */
int fsd_gate_close(struct fsd *fs, unsigned timeout_ms, char errmsg[FSD_ERRMSG_SIZE]);
/* Serves the held requests, and all later ones. [any thread that may wait] */
void fsd_gate_open(struct fsd *fs);

/* Writes the record to the empty file `fd`, behind the closed gate and before walrepl stops. It changes nothing, so the
 * gate may still open again. 0, or -errno with one line. [any thread that may wait] */
int fsd_record_write(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE]);

/* Reads the record from the beginning of `fd`, reserves its numbers, and closes the gate. It needs fs->inodes, fs->handles
 * and fs->numbers, and must come before the first request. 0, or -errno with one line. [main thread] */
int fsd_adopt_begin(struct fsd *fs, int fd, char errmsg[FSD_ERRMSG_SIZE]);
/* Waits until the node has caught up, and then repeats the opens and locks. A handle or lock that cannot be regained fails
 * from then on, and the log names it. The gate stays closed. 0, or -errno with one line: the mount cannot go on. [main thread] */
int fsd_adopt(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE]);

#endif
