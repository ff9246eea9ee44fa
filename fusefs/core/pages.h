/* Drops a file's pages from the kernel's cache. Every such drop of a running daemon passes here, which makes it safe at any
 * moment: a write that it may have met finds out by the rules of refill.h, and drops its own pages before its reply.
 *
 * [any thread, unless noted; the lock in pages.c is a leaf]
 */
#ifndef FUSEFS_CORE_PAGES_H
#define FUSEFS_CORE_PAGES_H

#include "core/refill.h"
#include "mount/mount.h"

struct fsd_inode;

/* Drops the attributes of inode `number`, and the pages of `len` bytes at `off` (`len` 0: all from there on). Waits for
 * locked pages. Returns as fsd_session_invalidate(). [no thread that serves requests] */
int fsd_pages_drop(struct fsd *fs, uint64_t number, uint64_t off, uint64_t len);
/* The same for all pages, through a descriptor of /dev/fuse. It needs no session. */
int fsd_pages_drop_all(struct fsd_inode *inode, int device_fd);

/* These two enclose a time in which the kernel may drop the file's pages without telling the daemon. */
void fsd_pages_drop_begin(struct fsd_inode *inode);
void fsd_pages_drop_end(struct fsd_inode *inode);

/* As the functions of refill.h with these names, for `len` bytes at `off`. */
void fsd_pages_read(struct fsd_inode *inode, uint64_t off, size_t len, pid_t tid);
enum fsd_refilled fsd_pages_write_begin(struct fsd_inode *inode, uint64_t off, size_t len,
					pid_t tid);
enum fsd_refilled fsd_pages_write_end(struct fsd_inode *inode);

#endif
