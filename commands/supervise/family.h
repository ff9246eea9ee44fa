/* All processes of the application's instance, as a list of decimal numbers. The instance is the workload `w` as of its last look,
 * or, if that is NULL, the process `command`. [main thread] */
#ifndef COMMANDS_SUPERVISE_FAMILY_H
#define COMMANDS_SUPERVISE_FAMILY_H

#include "supervise/base/workload.h"

/* Appends the process `root` and its descendants to `pids`; nothing if `root` is 0. */
void fsd_family_add(pid_t root, const char ***pids);

/* The instance's processes as a new list, or NULL. */
const char **fsd_family_of(struct fsd_workload *w, pid_t command);

/* Kills the instance, so that none of its processes can tidy up. An ordinary stop must follow. */
void fsd_family_crash(struct fsd_workload *w, pid_t command);

#endif
