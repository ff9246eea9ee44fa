/* A directory that another node has moved to another parent.
 *
 * The kernel has one dentry for a directory. A lookup of the new name must move that, and only tries the locks that this
 * needs (__d_unalias() in fs/dcache.c). It therefore fails with ESTALE while any program renames between two directories.
 * So an application's lookup has the previous name dropped. That frees the dentry, unless a program is using it.
 * A drop detaches the mounts below it (d_invalidate()). So there is none where the daemon sees a mount, and the kernel gets
 * one attempt first.
 */
#ifndef FUSEFS_CORE_REPARENT_H
#define FUSEFS_CORE_REPARENT_H

#include "mount/mount.h"

/* Notes that another node has moved the directory away from the path `from`, so that its previous name can be dropped. It
 * serves as dir_left of struct wrep_host. [applier] */
void fsd_reparent_begin(struct fsd *fs, struct wrep_dir *dir, const char *from);
/* Notes that the kernel has the directory with that inode number in its new place. [any thread] */
void fsd_reparent_end(uint64_t number);
/* Should the lookup of the directory by thread `tid` wait while its previous name is dropped? It waits a
 * second at most, because the drop needs a lock that this very call may hold. [any thread, once inside] */
bool fsd_reparent_holds_lookup(struct fsd *fs, uint64_t number, pid_t tid);

#endif
