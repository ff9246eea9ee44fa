/* Moves the files of a bare mount point aside. An application that starts before the mount would serve their old rows, and its
 * commits would vanish at the next mount. They go to a new directory, and none is deleted:
 *
 *   MOUNTPOINT.before-import   the cluster has them; only root can enter it
 *   MOUNTPOINT.not-imported    the cluster may lack them; it has the owner and mode of the bare directory
 *
 * Where no rename leads there, as from the top of a file system, that directory is in MOUNTPOINT/lost+found.
 * Each `mountpoint` is absolute and resolved. [one thread]
 */
#ifndef COMMANDS_CLI_OLD_COPY_H
#define COMMANDS_CLI_OLD_COPY_H

#include <limits.h>
#include "base/log.h"

#define FSD_ASIDE_SIZE (PATH_MAX + 64)

/* Moves the files of the bare directory `fd` aside, and writes the outcome for the operator to `line`. `beside` gets their new
 * directory if that is beside the mount point, and else "". 0 or -errno. */
int fsd_old_copy_move(const char *mountpoint, int fd, bool is_imported, char beside[FSD_ASIDE_SIZE],
		      char line[FSD_ERRMSG_SIZE]);

/* The directory that an import of `dir` means. For the mount point with no file beneath it, that is the latest
 * MOUNTPOINT.not-imported, if there is one. The result lasts until the next call. */
const char *fsd_old_copy_find(const char *dir, const char *mountpoint);

/* After an import from that result: if it stands for the mount point, and the import `is_complete`, its files move to
 * MOUNTPOINT.before-import. Reports the outcome on stderr. */
void fsd_old_copy_retire(const char *dir, const char *mountpoint, bool is_complete);

#endif
