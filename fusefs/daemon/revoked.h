/* The registry of handles that can never work again, and of their processes. Only a restart helps most of those.
 * `status`, /readyz, the metrics and `dqlitefs run` ask here. With --revoked=terminate, the daemon ends such processes.
 */
#ifndef FUSEFS_DAEMON_REVOKED_H
#define FUSEFS_DAEMON_REVOKED_H

#include <jansson.h>
#include "daemon/start.h"
#include "mount/mount.h"

struct fsd_revoked;

/* Creates the registry, which lives as long as the process. NULL: out of memory. */
struct fsd_revoked *fsd_revoked_new(struct fsd *fs);

/* Records the new mount for the next one, names the holders of previous mounts in a notice, and starts the
 * task that repeats the search. The task ends by itself when the daemon stops. [main thread, once] */
void fsd_revoked_start(struct fsd_revoked *r, const struct fsd_options *options);

/* The others return the result of the last search, and never wait for one. [any thread] */

/* Does a process keep using handles that can never work again? */
bool fsd_revoked_in_use(struct fsd *fs);

/* A new object with the keys "revoked" and "restart" of `status --json`. */
json_t *fsd_revoked_json(struct fsd_revoked *r);

/* A new object, with which a caller recognizes the holders itself: {"mount": a number that differs for each mount,
 * "device": its minor number, "inodes": the revoked files that are open, in ascending order, "readable": those of them
 * that count only if they are open for writing, "handles": single dead handles, as in mount/dead_handles.h}. */
json_t *fsd_revoked_files_json(struct fsd_revoked *r);

#endif
