/* flock(2), and the requests that a lock affects. The kernel keeps only the locks on directories. */
#ifndef FUSEFS_FLOCK_H
#define FUSEFS_FLOCK_H

#include "mount/fuse.h"

void fsd_op_flock(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi, int operation);

/* These attend to the handle's lock, and then do what the functions of file.h do. */
void fsd_op_locked_read(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
			struct fuse_file_info *fi);
void fsd_op_locked_fsync(fuse_req_t req, fuse_ino_t ino, int datasync, struct fuse_file_info *fi);
void fsd_op_locked_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);
void fsd_op_locked_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi);

/* The kernel has interrupted the request with this number. [any thread] */
void fsd_op_interrupt(void *fs, uint64_t unique);

#endif
