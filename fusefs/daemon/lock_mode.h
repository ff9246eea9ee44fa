/* Finds a program that locks a directory in the mode `all`. The kernel keeps such a lock to itself, so it holds on one node
 * only. The first one is logged, and `status` shows it as a hint from then on. */
#ifndef FUSEFS_DAEMON_LOCK_MODE_H
#define FUSEFS_DAEMON_LOCK_MODE_H

#include <jansson.h>
#include "daemon/start.h"

/* Start and stop the task that looks for such locks. [main thread] */
void fsd_lock_mode_start(struct fsd *fs);
void fsd_lock_mode_stop(void);

/* A new object, "locks" of `status --json`. [any thread] */
json_t *fsd_lock_mode_json(const struct fsd *fs);

#endif
