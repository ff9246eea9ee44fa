/* Makes sure that a new mount gets its requests. */
#ifndef FUSEFS_MOUNT_TRANSPORT_H
#define FUSEFS_MOUNT_TRANSPORT_H

/* Waits until the mount at `path`, whose session has asked for FUSE over io_uring, answers a STATFS.
 * 0; -ETIMEDOUT: the request does not reach the daemon; -errno. [main thread] */
int fsd_transport_await(const char *path);

/* Notes that a STATFS has reached the daemon. [any thread] */
void fsd_transport_note_request(void);

#endif
