/* Reports this node's long transactions to the members, and raises events for those of any member that block others.
 * conditions/holders.h has the result. */
#ifndef FUSEFS_DAEMON_HOLDERS_H
#define FUSEFS_DAEMON_HOLDERS_H

#include <jansson.h>
#include "mount/mount.h"

/* Start and stop the task that reports. It may wait for the disk. [main thread] */
void fsd_lock_holders_start(struct fsd *fs);
void fsd_lock_holders_stop(void);

/* Raises the events for what has changed since the previous `status`. Never waits. [the self-check] */
void fsd_lock_holders_review(struct fsd *fs, const json_t *status);

#endif
