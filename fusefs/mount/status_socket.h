/* The status socket: a Unix socket at the top of the mount, for processes that cannot use the control socket.
 *
 * An ordinary user cannot enter the data directory, and an application's container does not have it. Both have the mount.
 * A socket with a path works across network and pid namespaces, and gives the daemon the caller's credentials, which
 * FUSE requests lack on a file system that allows idmapped mounts. daemon/control.h serves the connections.
 *
 * The socket is not stored, replicated or listed. Its name is one of those that no file can have (WREP_STATE_DIR).
 */
#ifndef FUSEFS_STATUS_SOCKET_H
#define FUSEFS_STATUS_SOCKET_H

#include "mount/fuse.h"
#include "mount/mount.h"
#include "mount/mountinfo.h"

/* Binds the socket in the clone (clone.h) and sets fs->status_fd. A failure is logged and leaves it at -1. Call it before
 * applications see the mount: bind(2) locks the top directory. [main thread] */
void fsd_status_socket_open(struct fsd *fs);

/* Closes fs->status_fd if it is open. The socket keeps the clone alive. [main thread] */
void fsd_status_socket_close(struct fsd *fs);

/* Each of these replies to the request and returns true if the request is about the socket. [request threads] */
bool fsd_status_socket_lookup(fuse_req_t req, fuse_ino_t parent, const char *name);
bool fsd_status_socket_mknod(fuse_req_t req, fuse_ino_t parent, const char *name);
bool fsd_status_socket_getattr(fuse_req_t req, fuse_ino_t ino);

#endif
