/* Makes the kernel ask for a name that it keeps, while an application's call holds the directory's lock.
 *
 * An expiry would need that lock. So a thread of the daemon calls statx(2) on the path, and its first GETATTR gets ESTALE. The kernel
 * then checks each name of the path, without a lock. The thread's next GETATTR proves that the kernel has taken the answer.
 * That is slower than an ESTALE for the application, but leaves it its one retry, and needs no ID of its thread.
 *
 * Any thread may call these functions.
 */
#ifndef FUSEFS_CORE_RECHECK_H
#define FUSEFS_CORE_RECHECK_H

#include "core/pending.h"

/* Counts the successful rechecks, for wrep_wait_change(). */
extern _Atomic uint64_t fsd_rechecks;

/* Begins a recheck of the `path` of a name in `parent`, unless the request has one under way. Only
 * fsd_name_cache_withdraws() tells whether it has worked. If the name has changed, it waits for the lock after all. */
void fsd_recheck_begin(const struct fsd_pend *pend, fuse_ino_t parent, const char *path);
/* Is it a request of a recheck? Such a request must not wait for other nodes. */
bool fsd_recheck_is_own(fuse_req_t req);
/* Advances the recheck that has sent this GETATTR, if any. 0, or the -errno that the request is to get. */
int fsd_recheck_getattr(struct fsd *fs, fuse_req_t req);

#endif
