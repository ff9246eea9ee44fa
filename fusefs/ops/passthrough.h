/* Passthrough: the kernel reads, writes and maps the backing file of a -shm by itself. */
#ifndef FUSEFS_PASSTHROUGH_H
#define FUSEFS_PASSTHROUGH_H

#include "mount/fuse.h"

struct fsd_inode;

/* Put the backing id with which the open of a -shm is answered into `fi`. To be given back when the descriptor is closed.
 * False: the kernel does not want the file. [request threads] */
bool fsd_backing_get(fuse_req_t req, struct fsd_inode *inode, struct fuse_file_info *fi);
/* Without `req` the id stays for the next open, or until the connection ends. */
void fsd_backing_put(fuse_req_t req, struct fsd_inode *inode);

#endif
