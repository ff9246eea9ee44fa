/* Several units, or several containers, as one workload. Its members start in order, each after the start of the previous one has
 * finished, and stop in reverse. Each is a part (kind.h), which fails and restarts alone.
 *
 * A target of systemd stands for its parts, followed by itself. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_GROUP_H
#define COMMANDS_SUPERVISE_GROUP_H

#include "supervise/base/kind.h"

/* The kind that a workload of this `kind` and `name` really has: that of a group for several names or a target. */
const struct fsd_workload_kind *fsd_group_kind_for(const struct fsd_workload *w);

/* Frees the members and their names, if any. */
void fsd_group_close(struct fsd_workload *w);

#endif
