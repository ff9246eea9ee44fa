/* When the application last ran well on each server.
 *
 * Every daemon watches the reports of `run` (daemon/app/application.h). A run counts once it has been healthy for ten seconds, or has
 * ended without a failure. The setting "ran" keeps the times, in Unix seconds:
 *
 *   {NODE_ID: TIME, ...}    0: the member is older than this setting. A member that is not listed has never run the application.
 *
 * The leader writes it when a run begins to count, and when it ends, so an idle cluster writes nothing. A follower writes what the
 * leader has left out, as after its restart. Each write keeps the later time, and drops removed members. A lone
 * member writes nothing until a second one joins.
 *
 * Any thread may call, with no lock of walrepl held. Only fsd_run_history_save() waits.
 */
#ifndef FUSEFS_DAEMON_APP_RUN_HISTORY_H
#define FUSEFS_DAEMON_APP_RUN_HISTORY_H

#include <jansson.h>
#include "mount/mount.h"

#define FSD_RUN_HISTORY_SETTING "ran"

/* Looks at the reports, and returns a new object like the setting, with all that this node knows. A run that continues has the
 * present time. */
json_t *fsd_run_history_json(const struct fsd *fs, const struct rlog_status *status);

/* Begins a write of the setting if it lacks a run. [one thread, about once a second] */
void fsd_run_history_review(struct fsd *fs);

/* Notes that the application has just run well on the member with this ID. */
void fsd_run_history_note(const char *node);

/* Writes the setting now. Waits and returns as fsd_setting_set(). */
int fsd_run_history_save(struct fsd *fs);

#endif
