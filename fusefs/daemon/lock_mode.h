/* Does --locks suit this node? Finds the kernel's locks that deserve a hint (core/hints.h), and the members that are
 * mounted with the other mode.
 */
#ifndef FUSEFS_DAEMON_LOCK_MODE_H
#define FUSEFS_DAEMON_LOCK_MODE_H

#include <jansson.h>
#include "daemon/start.h"

/* Start and stop the task that looks for such locks and members. [main thread] */
void fsd_lock_mode_start(struct fsd *fs);
void fsd_lock_mode_stop(void);

/* Warns the user who has just mounted the node if a member that answers has another --mode. Waits a moment for the first
 * connection. [main thread] */
void fsd_lock_mode_tell(struct fsd *fs, const struct fsd_options *options);

/* A new object, "locks" of `status --json`. [any thread] */
json_t *fsd_lock_mode_json(const struct fsd *fs);

#endif
