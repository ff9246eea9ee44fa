/* `dqlitefs mount` for the mount helper. */
#ifndef COMMANDS_CLI_CMD_MOUNT_H
#define COMMANDS_CLI_CMD_MOUNT_H

#include "base/starter.h"

/* In the environment of `dqlitefs mount`: who counts as the starter of the node, by fsd_starter_name(). */
#define FSD_STARTER_VARIABLE "DQLITEFS_STARTER"

/* As fsd_cmd_mount(), but it refuses a tiebreaker: mount(8) and systemd take success to mean that something is mounted.
 * Mount flags alone do not keep it from repeating the last mount. */
int fsd_mount_for_fstab(int argc, char **argv, enum fsd_starter starter);

#endif
