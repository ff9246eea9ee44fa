/* Does --locks suit this node? Finds the kernel's locks that deserve a hint (core/hints.h). */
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
