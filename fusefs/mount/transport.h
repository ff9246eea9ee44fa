/* Makes sure that a new mount gets its requests. */
#ifndef FUSEFS_MOUNT_TRANSPORT_H
#define FUSEFS_MOUNT_TRANSPORT_H

#include "base/log.h"
#include "mount/mount.h"

/* Before the mount: switches FUSE over io_uring on, if `fs` wants it and the machine has it off. If that fails, the mount goes
 * without, unless it needs io_uring. 0, or -errno with one line. [main thread] */
int fsd_transport_prepare(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE]);

/* Waits until the mount at `path`, whose session has asked for FUSE over io_uring, answers a STATFS.
 * 0; -ETIMEDOUT: the request does not reach the daemon; -errno. [main thread] */
int fsd_transport_await(const struct fsd *fs, const char *path);

/* Undoes fsd_transport_prepare(), unless fsd_transport_await() has. [main thread] */
void fsd_transport_restore(const struct fsd *fs);

/* Notes that a STATFS has reached the daemon. [any thread] */
void fsd_transport_note_request(void);

#endif
