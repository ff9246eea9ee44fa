/* A rename of a name to itself must not find a file and then a directory, or the reverse.
 *
 * The kernel looks the name up twice, and fails with EISDIR or ENOTDIR without a request (may_delete() in fs/namei.c). ESTALE
 * from a lookup makes it begin again, once.
 *
 * The second lookup sends two requests. The first checks the entry of the source, and fuse_dentry_revalidate() swallows its ESTALE.
 * The next replaces that entry, and gets the error. They look alike, so only their order tells them apart. The error therefore
 * misses a rename whose entry another thread has replaced first.
 */
#ifndef FUSEFS_CORE_RETYPED_H
#define FUSEFS_CORE_RETYPED_H

#include <stdbool.h>
#include <stdint.h>
#include <sys/types.h>
#include "core/inode.h"

/* Notes that thread `tid` has found `inode`, or nothing (NULL), as `name` in `parent`. True: answer with ESTALE. Always false without
 * an inode, and for the threads of an unseen PID namespace (`tid` 0). [any thread] */
bool fsd_retyped_restarts(pid_t tid, uint64_t parent, const char *name,
			  const struct fsd_inode *inode);

/* The kernel may keep `inode` as that name, so a rename may find its source without a request. [any thread] */
void fsd_retyped_keeps(uint64_t parent, const char *name, const struct fsd_inode *inode);
/* The kernel has expired the name. That waits for a rename in `parent`, and later ones ask for their source. [any thread] */
void fsd_retyped_expired(uint64_t parent, const char *name);

#endif
