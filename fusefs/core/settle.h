/* Whether the kernel has taken in what it was told of a file's size, see settle.c. */
#ifndef FUSEFS_SETTLE_H
#define FUSEFS_SETTLE_H

#include "mount/mount.h"

struct fsd_inode;
struct fsd_settling;

/* NULL: out of memory. */
struct fsd_settling *fsd_settling_new(void);

/* A SETATTR of the file is about to be answered. Before its size is looked up. [any thread] */
void fsd_settle_tell(struct fsd_inode *inode);

/* A request has come that the kernel sends under its lock of the file. Before it is served. [any thread] */
void fsd_settle_heard(struct fsd *fs, struct fsd_inode *inode);
/* The same of the file at `path`, should the kernel know one. */
void fsd_settle_heard_path(struct fsd *fs, const char *path);

/* Wait until the kernel has taken in every size that was looked up before. `fd`: the file, opened through the
 * mount. 0 or -errno. [a thread that requests may wait for] */
int fsd_settle(struct fsd *fs, struct fsd_inode *inode, int fd);

/* As fsd_settle(), for an ordinary file. -ETIMEDOUT after a quarter of a second: the kernel's lock may belong to an lseek(2)
 * that waits for the caller (size.h). [the thread in cache.c] */
int fsd_settle_ordinary(struct fsd *fs, struct fsd_inode *inode);
/* Makes the kernel fetch an invalidated mode and owner under its lock of the file. Waits a quarter of a second at most, for the
 * same reason. [no thread that serves requests] */
void fsd_settle_rights(struct fsd *fs, struct fsd_inode *inode);
/* Is there nothing to wait for? [any thread] */
bool fsd_is_settled(const struct fsd_inode *inode);

#endif
