/* A mount-only setup has no application: every machine gets the mount, and a scheduler decides what runs on it.
 *
 * Setup cannot hold back such containers. Instead, the mount point refuses new files whenever the cluster's are not there, also
 * after the machine has left. The steps do nothing in another setup, or on a tiebreaker.
 *
 * A later setup can add an application. Only the rollback of that run, or an invitation without it, takes it away again.
 */
#ifndef COMMANDS_SETUP_UNITS_MOUNT_ONLY_H
#define COMMANDS_SETUP_UNITS_MOUNT_ONLY_H

#include "setup/base/job.h"

bool fsd_setup_is_mount_only(const struct fsd_job *job);

/* Do the options fit a plan without an application? False after an error message. */
bool fsd_mount_only_fits(const struct fsd_job *job);

/* Is the machine set up without an application? Does the plan add one to that? */
bool fsd_mount_only_is_recorded(const struct fsd_job *job);
bool fsd_mount_only_gets_application(const struct fsd_job *job);

/* Notes whether an added application runs. Releases one that the plan no longer has, and starts it if it ran then. Call it before
 * the plan is saved. */
fsd_step_fn fsd_mount_only_change_application;

/* A drop-in starts container engines, schedulers and the users of network file systems after the node, and stops them before it.
 * These write and remove it. It stays when an application is added, because those may still use the mount. */
fsd_step_fn fsd_mount_only_order_engines, fsd_mount_only_unorder_engines;

/* After the import: removes an original that was empty. */
fsd_step_fn fsd_mount_only_drop_empty_original;

/* When the machine has left: protects the empty mount point again. */
fsd_step_fn fsd_mount_only_close_mountpoint;

#endif
