/* Names looked up, and forgotten by the kernel. */
#ifndef FUSEFS_LOOKUP_H
#define FUSEFS_LOOKUP_H

#include "mount/fuse.h"
#include "ops/inode.h"

/* Answer with the inode: a CREATE, whose handle `fi` describes, or without `fi` a request that finds or makes a name. 0,
 * or -errno: the kernel got an error, or did not take the answer. */
int fsd_entry_reply(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode,
		    const struct fuse_file_info *fi);
/* The same with whatever the name means now. */
void fsd_lookup_reply(struct fsd *fs, fuse_req_t req, fuse_ino_t parent, const char *name);
/* A program on this node has renamed something to `name`. Call it before the answer: see alias.h. */
void fsd_lookup_renamed(struct fsd *fs, fuse_ino_t parent, const char *name);

void fsd_op_lookup(fuse_req_t req, fuse_ino_t parent, const char *name);
void fsd_op_forget(fuse_req_t req, fuse_ino_t ino, uint64_t lookups);
void fsd_op_forget_multi(fuse_req_t req, size_t count, struct fuse_forget_data *forgets);

#endif
