/* An open -shm. With FUSE passthrough the kernel reads, writes and maps its backing file by itself.
 *
 * Without passthrough it is an ordinary file in the kernel's cache.
 * Applications map the cached pages, which are the wal-index. The backing file gets only what the kernel writes back,
 * and gives it back after an eviction. READ and WRITE of a -shm take no lock of the daemon's, and are served even while
 * it ends: applications and the daemon's own threads wait for them while they hold locks.
 */
#ifndef FUSEFS_SHM_H
#define FUSEFS_SHM_H

#include <stddef.h>
#include <stdint.h>
#include "mount/fuse.h"
#include "mount/mount.h"

struct fsd_inode;

/* Counts an open of the -shm. With passthrough, `fi` gets the backing id. 0 or -errno. [any thread] */
int fsd_shm_open(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode,
		 struct fuse_file_info *fi);
/* Ends an open of the -shm. Without `req` a backing id stays for the next open, or until the connection ends. */
void fsd_shm_release(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode);
/* Closes a backing id that a previous daemon has left without a handle. 0 is none. */
void fsd_shm_forget(struct fsd *fs, int backing_id);

/* Answer a request on a -shm without passthrough. */
void fsd_cached_shm_read(fuse_req_t req, const struct fsd_inode *inode, size_t size, off_t off);
void fsd_cached_shm_write(fuse_req_t req, const struct fsd_inode *inode, const char *buf,
			  size_t size, off_t off);

/* Copy the first `len` bytes of inode `number`, at most 256, out of the kernel's cache (NOTIFY_RETRIEVE). False: the
 * kernel does not have them, or did not answer. The answer is a request that another thread has to read, so this works
 * over /dev/fuse only: over io_uring it would be queued behind the caller. [any thread, under any lock] */
bool fsd_cached_shm_retrieve(struct fsd *fs, uint64_t number, void *buf, size_t len);

void fsd_op_retrieve_reply(fuse_req_t req, void *cookie, fuse_ino_t ino, off_t off,
			   struct fuse_bufvec *bytes);

#endif
