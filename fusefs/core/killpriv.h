/* A write, truncation or fallocate without CAP_FSETID, and every chown, clears a file's set-user-ID and set-group-ID bits. */
#ifndef FUSEFS_KILLPRIV_H
#define FUSEFS_KILLPRIV_H

#include "mount/fuse.h"

struct fsd_inode;
struct fsd_pend;

/* Does a request clear the bits? */
enum fsd_killpriv {
	FSD_KILLPRIV_NO,
	FSD_KILLPRIV_YES,
	FSD_KILLPRIV_UNLESS_CAPABLE, /* the kernel does not tell: the caller's capabilities decide */
	FSD_KILLPRIV_IF_OWNER,
};

/* Negotiates what the kernel offers. [the INIT request] */
void fsd_killpriv_init(struct fuse_conn_info *conn);

/* For a write, or an open with O_TRUNC. */
enum fsd_killpriv fsd_killpriv_of_file(const struct fuse_file_info *fi);
/* For a SETATTR; `valid` has its FUSE_SET_ATTR_* bits. */
enum fsd_killpriv fsd_killpriv_of_setattr(int valid);

/* Clears the bits on all nodes, as pend->killpriv says, and then calls `next`, which makes the request's own change. Returns
 * as `next` does: 0, -errno, or WREP_PENDING, after which fsd_request_done() gets the result. If the bits cannot be cleared,
 * `next` is not called. The request keeps `inode` alive. */
int fsd_killpriv_then(struct fsd_pend *pend, struct fsd_inode *inode,
		      int (*next)(struct fsd_pend *pend));

#endif
