/* Lets a unit with DynamicUser= use the left folders (client/layout.h) in its directories.
 *
 * From version 257, systemd keeps such a directory with the owner nobody, and maps that ID to the unit's user. It cannot do so with a
 * mount below the directory. For any other owner but the unit's user, every version changes the owner of the whole tree instead. That
 * is also the only way in which this machine's left folder gets the user's current ID. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_SYSTEMD_DYNAMIC_USER_H
#define COMMANDS_SUPERVISE_SYSTEMD_DYNAMIC_USER_H

#include "supervise/base/workload.h"

/* Call it before a start. Where systemd has to change the owners, gives the directory an ID that causes that. Does nothing for other
 * workloads. 0, or -errno with a line in the workload's `error`. */
int fsd_dynamic_user_prepare(struct fsd_workload *w);

#endif
