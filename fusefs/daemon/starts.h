/* How each member was started, so that a remedy can name the command that works for that member, even after it has stopped.
 *
 * A node tells it as the fact "start": {"by": NAME of base/starter.h, "setup": BOOL, "mountpoint": PATH, "log": PATH or null,
 * "reloads": BOOL}. [any thread]
 */
#ifndef FUSEFS_DAEMON_STARTS_H
#define FUSEFS_DAEMON_STARTS_H

#include <jansson.h>
#include "mount/mount.h"

/* Publishes this node's fact. Call it once, after fsd_facts_start(). */
void fsd_starts_publish(const struct fsd *fs);

/* The status' "starts" as a new array: the last known fact of each member, with its "node". This node's is the first. */
json_t *fsd_starts_json(const struct fsd *fs, const struct rlog_status *status);

#endif
