/* Makes the kernel ask for a name that it keeps, while an application's call holds the directory's lock.
 *
 * An expiry would need that lock. So a thread of the daemon calls statx(2) on the path, and its first GETATTR gets ESTALE. The kernel
 * then checks each name of the path, without a lock. That is slower than an ESTALE for the application, but leaves it its one retry.
 *
 * Any thread may call these functions.
 */
#ifndef FUSEFS_CORE_RECHECK_H
#define FUSEFS_CORE_RECHECK_H

#include "mount/fuse.h"
#include "mount/mount.h"

/* `path` is that of a name in `parent`. False: there is no memory, descriptor or thread for it. */
bool fsd_recheck_begin(struct fsd *fs, fuse_ino_t parent, const char *path);
/* Is one under way in that directory? If the name has changed, it waits for the lock after all. */
bool fsd_recheck_is_running(fuse_ino_t parent);
/* Is this GETATTR to get ESTALE? */
bool fsd_recheck_refuses(fuse_req_t req);

#endif
