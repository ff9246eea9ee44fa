/* Extended attributes: `user.*` of applications, and what this node tells of itself. */
#ifndef FUSEFS_XATTR_H
#define FUSEFS_XATTR_H

#include "mount/fuse.h"

void fsd_op_getxattr(fuse_req_t req, fuse_ino_t ino, const char *name, size_t size);
void fsd_op_listxattr(fuse_req_t req, fuse_ino_t ino, size_t size);
void fsd_op_setxattr(fuse_req_t req, fuse_ino_t ino, const char *name, const char *value,
		     size_t size, int flags);
void fsd_op_removexattr(fuse_req_t req, fuse_ino_t ino, const char *name);

#endif
