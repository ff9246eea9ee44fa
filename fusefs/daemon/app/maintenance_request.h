/* The control request "maintenance", which changes maintenance.h's reasons and tells where commands still run. */
#ifndef FUSEFS_DAEMON_APP_MAINTENANCE_REQUEST_H
#define FUSEFS_DAEMON_APP_MAINTENANCE_REQUEST_H

#include <jansson.h>
#include "mount/mount.h"

/* First sets or clears a reason if the request has "operator" or "restore" as a boolean.
 * "outdated" or "current" counts that version as such, and "current": true counts all. "replaced" stores that half of
 * the list (outdated.h). "ticket" orders a proof from this node's `run` (fitness.h).
 * The operator's reason stays set while `app exec` runs, or, without "keeps_bans": true, while all versions are outdated.
 * Returns {"error": "...", "unsupported": false}, or
 *
 *   {"operator": B, "restore": B, "has_run": B, "running": [ADDRESS, ...], "silent": [ADDRESS, ...], "absent": [ADDRESS, ...],
 *    "unawaited": [ADDRESS, ...], "outdated": LIST}
 *
 * "has_run": any member has a `run`. The lists have the members where a command may still run, those that are connected but have
 * not answered, those that are not connected, and those with another user's command (runs.h).
 * "asks_use": true adds "in_use", the members that have open files but no `run`. If any member has one, only the leader counts,
 * because the others may be mere readers.
 * Waits for the commit and for the members. [any thread that may wait] */
json_t *fsd_maintenance_answer(struct fsd *fs, const json_t *request);

#endif
