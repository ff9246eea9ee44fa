/* The request "timers": the cluster keeps one text for `run`, which says when the application's jobs last ran (supervise/systemd/timers.h). */
#ifndef FUSEFS_DAEMON_APP_TIMERS_H
#define FUSEFS_DAEMON_APP_TIMERS_H

#include <jansson.h>
#include "mount/mount.h"

/* Answers {"command": "timers"} with {"value": TEXT}. With "value" in the request, first stores that text, or returns {"error": "..."}.
 * Waits for the commit. [any thread that may wait] */
json_t *fsd_timers_answer(struct fsd *fs, const json_t *request);

#endif
