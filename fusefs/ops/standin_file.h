/* Requests for a stand-in are answered. standin.c tells the story. */
#ifndef FUSEFS_STANDIN_FILE_H
#define FUSEFS_STANDIN_FILE_H

#include <sys/stat.h>
#include "mount/fuse.h"
#include "mount/mount.h"

struct fsd_handle;
struct fsd_inode;

/* All take an inode with neither a file nor a directory. [request threads] */
int fsd_standin_attr(const struct fsd_inode *inode, struct stat *st);
/* Make the handle one of the placeholder that its inode is. 0 or -errno. */
int fsd_standin_open(struct fsd_handle *handle);
/* The answer to a read, or a change. 0 or -errno. */
int fsd_standin_read(const struct fsd_inode *inode);
int fsd_standin_change(const struct fsd_inode *inode);

/* Is `tid` the thread that opens placeholders in order to lock them? */
bool fsd_standin_is_locker(struct fsd *fs, pid_t tid);
/* A handle with `standin` is being closed. */
void fsd_standin_release(struct fsd_handle *handle);

#endif
