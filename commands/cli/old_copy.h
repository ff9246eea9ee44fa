/* The files that an import in place leaves beneath the mount.
 *
 * An application that starts before the mount would serve their old rows, and its commits would vanish at the next mount. So
 * they move to a new directory beside the mount point, MOUNTPOINT.before-import, which only root can enter.
 */
#ifndef COMMANDS_CLI_OLD_COPY_H
#define COMMANDS_CLI_OLD_COPY_H

#include <stdbool.h>

/* After an import from `dir`, moves its files aside if `dir` lies beneath the mount at `mountpoint` (absolute, resolved). Moves
 * them only if the import `is_complete`, and deletes none. Reports the outcome on stderr. */
void fsd_old_copy_retire(const char *dir, const char *mountpoint, bool is_complete);

#endif
