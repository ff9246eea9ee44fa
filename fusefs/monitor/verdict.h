/* What the daemon remembers for the conditions: since when each holds, and the voters' last answers. Nothing here waits.
 * daemon/self_check.c keeps both current. [any thread] */
#ifndef FUSEFS_MONITOR_VERDICT_H
#define FUSEFS_MONITOR_VERDICT_H

#include <jansson.h>

/* Adds "quorum" to `status`, judges it (conditions/conditions.h), and fills each "since". */
void fsd_verdict_add(json_t *status, const char *mountpoint);
/* Forgets the conditions that the judged `status` does not list. */
void fsd_verdict_forget_others(const json_t *status);
/* Keeps an answer to "quorum", which it consumes, for later calls of fsd_verdict_add(). */
void fsd_verdict_keep_quorum(json_t *quorum);

#endif
