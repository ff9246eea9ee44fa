/* How a node goes out of service, for `umount`, `drain`, `drill` and a shutdown.
 *
 *   1. /readyz fails.
 *   2. In the mode all, the load balancers get time to notice that (monitor/balancers.h).
 *   3. `dqlitefs run` gets the order to stop. The node still serves meanwhile, so the application can commit its last requests.
 *
 * A node that is *leaving* stops all commands. One that steps *aside*, or is drained, stops only its *instance*: the commands that
 * run on every node in the mode all. A command's order expires unless it is renewed, so after an interruption the application
 * starts again. [any thread]
 */
#ifndef FUSEFS_DAEMON_LEAVING_H
#define FUSEFS_DAEMON_LEAVING_H

#include <jansson.h>
#include "daemon/app/runs.h"

/* Answers the request or the call "leave". All of its keys are optional:
 *
 *   "on"        if true, the node is leaving
 *   "aside_ms"  it steps aside for so long; 0 ends that
 *   "stops"     with "aside_ms": step 3 follows; with "crash", that kills the instance
 *
 * Returns a new object, or NULL when out of memory:
 *
 *   {"open_files": 2, "runs_command": true, "mountpoint": "/var/lib/app", "mounted": true, "has_clients": false,
 *    "runs_instance": true, "has_leaders_run": false}
 *
 * "open_files" counts the applications' handles, through any bind mount. An unmounted daemon ends when none is left.
 * "runs_command": a `run` of this node may have a command running. "has_clients": step 2 has not ended.
 * "has_leaders_run": the node has a `run --on-leader`. */
json_t *fsd_leaving_answer(struct fsd *fs, const json_t *request);

/* Marks the node as leaving for good, because the daemon is about to end, and waits for step 2. */
void fsd_leaving_begin(struct fsd *fs);

/* Why /readyz fails for step 1, as a line; or NULL. */
const char *fsd_leaving_reason(const struct fsd *fs);

/* Which commands step 3 stops now. */
fsd_stop_order_fn fsd_leaving_order;

#endif
