/* Restarts the daemon of an fstab mount after a crash. No service manager does: to systemd and to
 * `mount -a`, the dead mount that a killed daemon leaves is still mounted. */
#ifndef FUSEFS_SUPERVISOR_H
#define FUSEFS_SUPERVISOR_H

#include "cli/fstab.h"

/* Runs `dqlitefs mount` with the options in `line`, and returns its exit code. `mountpoint` is
 * absolute and resolved. After success, a process stays in the background until the daemon ends
 * without leaving a dead mount. The caller must have no other thread. */
int fsd_supervisor_mount(const struct fsd_fstab *line, const char *mountpoint);

#endif
