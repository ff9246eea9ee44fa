/* The progress of a node that joins or returns, for commands that wait for it. */
#ifndef FUSEFS_CATCHING_UP_H
#define FUSEFS_CATCHING_UP_H

#include <jansson.h>
#include "cli/progress.h"

/* Shows the snapshot transfer or the replay of the Raft log that `status`, an answer to "status", reports. Shows nothing for a
 * node that serves, or whose goal is not known yet. */
void fsd_catching_up_show(struct fsd_progress *p, const json_t *status);

#endif
