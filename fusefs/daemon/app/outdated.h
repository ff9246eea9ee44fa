/* The versions of the application that `app exec` has replaced. Its command may have migrated the data, so no `run` starts them.
 *
 * Each half of the list (base/outdated.h) is a setting. "outdated" gets the machine's version before the command starts, so the Raft log
 * orders it before the migration. The cluster forgets that half when it excludes nobody, or when all servers have the same version.
 * "replaced" gets what the command has really changed, and stays until a rollback. So it also bars a machine that joins later.
 * [any thread]
 */
#ifndef FUSEFS_DAEMON_APP_OUTDATED_H
#define FUSEFS_DAEMON_APP_OUTDATED_H

#include <jansson.h>
#include "mount/mount.h"

/* The list of base/outdated.h, as a new string. */
json_t *fsd_outdated_json(const struct fsd *fs);

/* Adds a version to the half UPGRADE, or removes it; NULL empties both halves. Waits and returns as fsd_setting_set(). */
int fsd_outdated_set(struct fsd *fs, const char *version, bool is_outdated);

/* Stores the half REPLACED. Waits and returns as fsd_setting_set(). */
int fsd_outdated_set_replaced(struct fsd *fs, const char *replaced);

/* Does the list keep the application from starting on every server that reports a version? */
bool fsd_outdated_excludes_all(const struct fsd *fs, const struct rlog_status *status);

/* Lets a leader forget the half UPGRADE once it is needless. Does not wait. Never call it during maintenance. */
void fsd_outdated_review(struct fsd *fs, const struct rlog_status *status);

#endif
