/* The commands that choose a side after a split (base/split.h). Each stops the running `node`,
 * changes its data directory, and starts it again. They return an exit code, after an error message unless that is 0. */
#ifndef COMMANDS_CLI_SIDE_H
#define COMMANDS_CLI_SIDE_H

#include "mount/mountinfo.h"

/* `member rejoin`: renames the data directory, and joins the cluster at `address` as a new, empty node. */
int fsd_side_rejoin(const struct fsd_mountinfo *node, const char *address);

/* `member secede`: makes a node that the leader contradicts a cluster of its own, by `recover`. */
int fsd_side_secede(const struct fsd_mountinfo *node);

#endif
