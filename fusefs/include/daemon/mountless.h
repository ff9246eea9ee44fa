/* What walrepl needs of a host without a mount: a tiebreaker, or the replay of an archive.
 *
 * No application can have a file open there. So the applier opens the backing files themselves, meets no lock, and has no cache of
 * the kernel to correct.
 */
#ifndef FUSEFS_DAEMON_MOUNTLESS_H
#define FUSEFS_DAEMON_MOUNTLESS_H

#include "walrepl.h"

/* Makes an empty directory for the -shm files in the state directory, in the place of a tmpfs. A descriptor for
 * wrep_config.shm_fd, or -errno. */
int fsd_mountless_shm_open(int state_fd);

/* As wrep_host.mounted_open, with the two directories of struct wrep_config. */
int fsd_mountless_open(int data_fd, int shm_fd, const char *name, int flags);

/* Sets the calls about the kernel's cache and about locks. They ignore their `ctx`. */
void fsd_mountless_complete(struct wrep_host *host);

#endif
