/* Does --locks suit this node? Finds the cases for hints (core/hints.h) that cause no request, and the members that are
 * mounted with the other mode.
 */
#ifndef FUSEFS_DAEMON_LOCK_MODE_H
#define FUSEFS_DAEMON_LOCK_MODE_H

#include <jansson.h>
#include "mount/mount.h"

/* [main thread] */
void fsd_lock_mode_start(struct fsd *fs);
void fsd_lock_mode_stop(void);

/* The thread was refused the writers' lock of the file with that number. Call it before asking for the delegation, so that no
 * retry can succeed unseen. [wish.c's task] */
void fsd_lock_mode_refused(pid_t tid, uint64_t number);

/* A new object, "locks" of `status --json`. [any thread] */
json_t *fsd_lock_mode_json(const struct fsd *fs);

#endif
