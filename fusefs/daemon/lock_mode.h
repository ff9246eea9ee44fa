/* Does --locks suit this node? Finds the kernel's locks that deserve a hint (core/hints.h), and the members that are
 * mounted with the other mode.
 */
#ifndef FUSEFS_DAEMON_LOCK_MODE_H
#define FUSEFS_DAEMON_LOCK_MODE_H

#include <jansson.h>
#include "mount/mount.h"

/* [main thread] */
void fsd_lock_mode_start(struct fsd *fs);
void fsd_lock_mode_stop(void);

/* A new object, "locks" of `status --json`. [any thread] */
json_t *fsd_lock_mode_json(const struct fsd *fs);

#endif
