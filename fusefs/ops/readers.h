/* The threads that serve reads which need the disk.
 *
 * Over io_uring each processor has one thread for all its requests, and /dev/fuse has ten in all. So a READ that misses the cache of
 * the backing files goes to a reader. The reader waits for the disk, and then runs the handler from its start. To the rest of the
 * daemon that is a READ which the kernel has sent late. The kernel releases no handle before its READ has the reply.
 *
 * A file system without RWF_NOWAIT, such as tmpfs, cannot tell what is cached, so each of its READs goes to a reader.
 *
 * A READ of a damaged file goes to a reader too, which asks other members for the bad pages, and repeats the handler meanwhile.
 *
 * Readers start on demand, and end when they are idle. They wait for no other request, so any thread may wait for a locked page.
 */
#ifndef FUSEFS_OPS_READERS_H
#define FUSEFS_OPS_READERS_H

#include "mount/fuse.h"

typedef void fsd_read_handler(fuse_req_t req, fuse_ino_t ino, size_t size, off_t off,
			      struct fuse_file_info *fi);

/* Sets the handler that readers run. [the INIT request] */
void fsd_readers_init(fsd_read_handler *read_handler);

/* Hands the READ of `size` bytes at `off` to a reader if it would wait for the disk, or drops a part of the backing file from
 * the cache. False: the caller serves it, also for lack of memory or threads. [any thread, after fsd_enter()] */
bool fsd_readers_take(fuse_req_t req, size_t size, off_t off, const struct fuse_file_info *fi);

/* Serves a READ that wrep_file_read() has refused with -EBADMSG. Returns as that, or -EAGAIN: a reader runs the handler again, so
 * do not reply. The commit timeout, a fatal signal and the daemon's end stop that. [any thread, after fsd_enter()] */
ssize_t fsd_readers_read_damaged(fuse_req_t req, void *buf, size_t size, off_t off,
				 const struct fuse_file_info *fi);

/* Takes no more requests, and waits until all that were taken have their replies. [main thread, before the session ends] */
void fsd_readers_stop(void);

#endif
