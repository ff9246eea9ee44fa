/* The self-check: the node judges itself every second, and tells its conditions to the other members as facts. Every few seconds it
 * asks the voters, so that no status has to wait for a peer. */
#ifndef FUSEFS_DAEMON_SELF_CHECK_H
#define FUSEFS_DAEMON_SELF_CHECK_H

#include "mount/mount.h"

/* Start and stop the task that judges this node every second. Call both while the monitor runs. [main thread] */
void fsd_self_check_start(struct fsd *fs);
void fsd_self_check_stop(void);

#endif
