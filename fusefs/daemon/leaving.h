/* The daemon's side of `dqlitefs umount`, before the mount goes.
 *
 * While a node is leaving, it tells `dqlitefs run` that it serves nothing, so `run` stops the application. The node still
 * serves and leads meanwhile, so the application can commit its last requests. The state expires unless `umount` renews it:
 * after an interrupted `umount`, the application starts again. [any thread]
 */
#ifndef FUSEFS_DAEMON_LEAVING_H
#define FUSEFS_DAEMON_LEAVING_H

#include <jansson.h>

struct fsd;

/* Answers {"command": "leave", "on": true}. With "on" false or absent, nothing changes. A new object, or NULL when out of memory:
 *
 *   {"open_files": 2, "runs_command": true, "mountpoint": "/var/lib/app", "mounted": true}
 *
 * "open_files" counts the applications' handles, through any bind mount. An unmounted daemon ends when none is left.
 * "runs_command": a `run` of this node may have a command running. */
json_t *fsd_leaving_answer(struct fsd *fs, const json_t *request);

/* Marks the node as leaving for good, because the daemon is about to end. */
void fsd_leaving_begin(struct fsd *fs);

#endif
