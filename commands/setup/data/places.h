/* Which paths of the application are replicated, and which stay on each machine.
 *
 * One directory is the mount point itself. Several get a common mount point in FSD_COMMON_MOUNTS, and each is bound to its old
 * path. A directory that is added later is bound too, whichever the mount point is.
 *
 * Lists (base/strv.h) are never NULL, and last as long as the process. Paths are absolute and resolved.
 */
#ifndef COMMANDS_SETUP_DATA_PLACES_H
#define COMMANDS_SETUP_DATA_PLACES_H

#include "client/layout.h"
#include "setup/base/job.h"

#define FSD_ASIDE_SUFFIX ".before-setup"

/* Is the mount point a common one, which the application does not know? */
bool fsd_places_is_common(const struct fsd_job *job);

/* All replicated directories, as the application knows them. */
const char *const *fsd_places_replicated(const struct fsd_job *job);

/* The replicated directories as "A, B and C". */
const char *fsd_places_name(const struct fsd_job *job);

/* The replicated directory that is or contains `path`, or NULL. */
const char *fsd_places_around(const struct fsd_job *job, const char *path);

/* The mount point that the request's first directory has, or is to get. */
const char *fsd_places_mountpoint(const struct fsd_setup_request *request);

/* Completes the plan's directories and links from the request. Call it before a new plan gets its ID. */
void fsd_places_take(struct fsd_job *job);

/* The plan's bindings, up to an empty path. From this call on, client/layout.h describes the plan instead of the record. */
const struct fsd_binding *fsd_places_bindings(const struct fsd_job *job);
// NOLINTNEXTLINE(bugprone-macro-parentheses): it declares `b`
#define FSD_EACH_BINDING(b, job) \
	for (const struct fsd_binding *b = fsd_places_bindings(job); (b)->path[0]; (b)++)

/* The paths of the bindings that are not ready. */
const char *const *fsd_places_pending(const struct fsd_job *job);

/* Has an addition to a finished setup begun, but not ended? An undo takes back only that. */
bool fsd_places_is_adding(const struct fsd_job *job);

/* Is this the machine whose files of `b` move into the cluster, or out of it? */
bool fsd_places_imports(const struct fsd_job *job, const struct fsd_binding *b);

/* Does this node's copy have the complete source of that directory? */
bool fsd_places_is_in_cluster(const struct fsd_job *job, const struct fsd_binding *b);

/* Has the replicated directory moved into the mount, so that the mount's files are the current ones? */
bool fsd_places_is_moved(const struct fsd_job *job, const char *directory);
/* Where the original of a replicated directory was moved aside, if anywhere. */
const char *fsd_places_aside(const struct fsd_job *job, const char *directory);

/* A replicated path other than the mount point, relative to the top of the mount. */
const char *fsd_places_below(const struct fsd_job *job, const char *path);

#endif
