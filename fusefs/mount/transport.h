/* Makes sure that a new mount gets its requests, over either transport. */
#ifndef FUSEFS_MOUNT_TRANSPORT_H
#define FUSEFS_MOUNT_TRANSPORT_H

/* Waits until the mount at `path`, whose session has asked for FUSE over io_uring, answers a request. After a few seconds
 * it switches the connection `device_fd` to /dev/fuse. 0; -ETIMEDOUT: that did not help either; -errno. [main thread] */
int fsd_transport_await(const char *path, int device_fd);

#endif
