/* Keeps a deposed instance of the application from writing when its node leads again.
 *
 * Such an instance holds an outdated state, and may save it over what another node's instance has written. So in the mode
 * `single`, the node admits no writer until `run` has ended it. [any thread]
 */
#ifndef FUSEFS_DAEMON_APP_DEPOSED_H
#define FUSEFS_DAEMON_APP_DEPOSED_H

#include "mount/mount.h"

/* Start and stop the task that waits for the end of a deposed instance. `runs_command` tells whether a command that moves
 * with leadership may be running on this node. */
void fsd_deposed_start(struct fsd *fs, bool (*runs_command)(void));
void fsd_deposed_stop(void);

/* May this leader admit writers? Not while an instance from before another node led may still run. walrepl's
 * `admits_writers`. */
bool fsd_deposed_has_ended(void *fs, const struct rlog_view *view);

/* Does the node wait for the end of a deposed instance? */
bool fsd_deposed_is_awaited(void);

#endif
