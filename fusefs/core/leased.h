/* Attributes under the read lease: how the kernel caches with strict reads, although a paused daemon cannot make it forget.
 *
 * The kernel checks a directory's permissions before it uses a name there. So the names of the name cache (name_cache.h) need no
 * short timeout: they are unreachable once their directory's attributes have expired. Only attributes are *leased*, those of the
 * top and of watched directories and files. Listings and pages of regular files have no timeout, so the kernel keeps none.
 *
 * No later call misses a change on another node, because:
 *
 *  1. A writer waits for this node's recall, or until it has no lease. Only a fresh node leases, and the lease then lasts for
 *     WREP_CACHE_MS, even if the node gives it up or its process ends (strict_reads.h).
 *  2. Leased attributes expire within that time. Linux starts their timeout only when it takes the answer, and the daemon may
 *     pause before it has sent that. So a timer signals the sending thread, whose handler drops the attributes. The handler runs
 *     before the thread continues, and the kernel ignores an answer whose request is older than a drop.
 *  3. The next path therefore asks the daemon. A stale node answers only when the directory's names have expired, and no path
 *     passes a bar (ops/attr.c).
 *
 * A drop also voids the answer to a later GETATTR, and the kernel then goes on with the previous mode and size. So no timer drops
 * attributes after a recall has, which precedes each change.
 *
 * A caller's next request proves that the kernel has taken its previous answer, so a new answer about the same inode cancels
 * that timer. Otherwise each drop would cause a further request.
 *
 * What remains is inside the kernel. While the daemon is paused or dead, the caller must take its answer before the rest of the lease
 * has passed. And timeouts stand still while the machine is suspended. So the last answer about each inode keeps its timer, and
 * after a suspension attributes are old only until the handler has run.
 */
#ifndef FUSEFS_CORE_LEASED_H
#define FUSEFS_CORE_LEASED_H

#include "mount/fuse.h"
#include "mount/mount.h"

/* Enclose the handler of a GETATTR. Only its own thread can lease, because with io_uring no other one sends the answer. */
void fsd_leased_begin(fuse_req_t req, fuse_ino_t number);
void fsd_leased_end(void);

/* Seconds for which the kernel may keep the answer to `req`, or 0. Only once inside (admission.h). */
double fsd_leased_timeout(struct fsd *fs, fuse_req_t req);

/* As fsd_session_invalidate(), to the end of the file. No timer of an earlier answer drops the attributes afterwards. [any thread] */
void fsd_leased_drop(struct fsd *fs, fuse_ino_t number, uint64_t from);

#endif
