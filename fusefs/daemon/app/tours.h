/* What the cluster knows of tours (`drill --all`): the last result, the machines that have failed their visit, and when the next
 * tour is due. The setting "tour" keeps the results, with times in Unix seconds:
 *
 *   {"last": {"at": TIME, "passed": BOOL, "cause": TEXT, "reach": WORD, "name": WORD, "depends": BOOL},
 *    "failed": {NODE_ID: {"at": TIME, "cause": TEXT}, ...}, "partial_at": TIME}
 *
 * "partial_at" is the end of the last tour that had to leave out a machine, and found no other fault.
 * A failed visit stays until that machine passes one, or is removed. The schedule is a fact of each server
 * (daemon/app/shared_options.h), and so is a tour that is under way.
 */
#ifndef FUSEFS_DAEMON_APP_TOURS_H
#define FUSEFS_DAEMON_APP_TOURS_H

#include <jansson.h>
#include "mount/mount.h"

/* The status' "tour" (docs/reference/formats.md), as a new object. `facts` is the status' "facts". Waits for nothing. [any thread] */
json_t *fsd_tours_json(const struct fsd *fs, const struct rlog_status *status, json_t *facts);

/* Answers root's request {"command": "record_tour", "visits": {NODE_ID: CAUSE or null}, "is_tour": BOOL, "cause": CAUSE or null},
 * in which null stands for a success. It may also have "partial", "reach", "name" and "depends": client/tours.h.
 * Returns {}, or {"error": TEXT, "may_retry": BOOL}. [any thread that may wait] */
json_t *fsd_tours_answer(struct fsd *fs, const json_t *request);

/* Forgets the tours and the run history, for `app forget`. Returns as fsd_setting_set(). [any thread that may wait] */
int fsd_tours_forget(struct fsd *fs);

#endif
