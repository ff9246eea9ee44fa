/* Raises the events of inotify for files that the daemon has created without the kernel (daemon/store.h).
 *
 * Linux reports only calls on the mount. So a thread of the daemon creates, extends and closes each file once more, which raises
 * IN_CREATE, IN_MODIFY and IN_CLOSE_WRITE. The handlers below answer that thread without changing anything.
 * A directory is made once more. A name that another program on this node has found before gets no IN_CREATE.
 */
#ifndef FUSEFS_OPS_ANNOUNCE_H
#define FUSEFS_OPS_ANNOUNCE_H

#include "mount/fuse.h"

struct fsd_new_name {
	const char *path;
	bool is_directory;
};

/* Raises inotify's events for files that the daemon has created. The paths are relative to `top_fd`, the top of the clone. A
 * file that has lost its path meanwhile is skipped. Returns 0, or the last other -errno. Waits for the kernel's locks of the
 * directories. [a thread that neither the mount nor a shutdown waits for] */
int fsd_announce(int top_fd, const struct fsd_new_name *names, unsigned count);

/* Handlers that answer the announcing thread's requests without changing anything. They pass those of all other threads on
 * to the handlers in ops.h. */
void fsd_op_announced_lookup(fuse_req_t req, fuse_ino_t parent, const char *name);
void fsd_op_announced_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
			     struct fuse_file_info *fi);
void fsd_op_announced_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode);
void fsd_op_announced_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
				struct fuse_file_info *fi);
void fsd_op_announced_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);

#endif
