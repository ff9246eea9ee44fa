/* `dqlitefs mount` for the mount helper. */
#ifndef FUSEFS_CLI_CMD_MOUNT_H
#define FUSEFS_CLI_CMD_MOUNT_H

/* As fsd_cmd_mount(), but it refuses a tiebreaker: mount(8) and systemd take success to mean that something is mounted. */
int fsd_mount_for_fstab(int argc, char **argv);

#endif
