/* Makes and removes the bind mounts of a layout (layout.h). All of this needs root.
 *
 * The node's unit binds after each start. `run` does so again in each proof, and before each start of the application. A lock for
 * each mount point keeps them apart. Beneath a bind lies an empty, protected directory (mount/beneath.h). [main thread]
 */
#ifndef COMMANDS_CLIENT_BINDINGS_H
#define COMMANDS_CLIENT_BINDINGS_H

#include "base/log.h"

/* Makes each bind lead to the current mount. Returns 0 if the application would find all of the cluster's directories. Otherwise
 * `error` has a line, and it returns -EAGAIN if the node cannot serve that at the moment, or else -EXDEV. */
int fsd_bindings_ensure(const char *mountpoint, char error[FSD_ERRMSG_SIZE]);

/* Fails with -EXDEV and a line in `error` if the cluster has a directory that this machine does not know; else 0. */
int fsd_bindings_check_known(const char *mountpoint, char error[FSD_ERRMSG_SIZE]);

/* umount2() for a mount and its binds. If the mount stays, they do too. 0 or -errno. */
int fsd_bindings_unmount(const char *mountpoint);

/* Detaches the binds that a daemon has left behind. */
void fsd_bindings_detach(const char *mountpoint);

/* Is a left folder bound directly into the mount? */
bool fsd_bindings_cover(const char *mountpoint);

/* Gives this thread a mount namespace without left folders in the mount, so it sees only the cluster's files. Best effort. */
void fsd_bindings_uncover(const char *mountpoint);

#endif
