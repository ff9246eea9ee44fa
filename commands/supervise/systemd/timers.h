/* Moves the stamps of persistent timers with the application.
 *
 * systemd notes in a file's time when a timer with Persistent=true last elapsed. At its start, the timer catches up on a date that has
 * passed since. So a standby's old stamp would repeat a job, and a fresh stamp would lose a date that fell into an outage. The leader
 * therefore stores its stamps in the cluster (daemon/app/timers.h), as "HASH=SECONDS " for each timer, and the next leader adopts them.
 *
 * `units` is an array of names, of which only the timers count. A failure gets a line in the log, and stops nothing. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_SYSTEMD_TIMERS_H
#define COMMANDS_SUPERVISE_SYSTEMD_TIMERS_H

#include "supervise/base/workload.h"

/* Advances this machine's stamps to the cluster's. Call it before the timers start. */
void fsd_timers_adopt(struct fsd_workload *w, const char *const *units);

/* Stores the stamps that have changed since the last call, and waits for that commit. Call it only if the timers have run here. */
void fsd_timers_share(struct fsd_workload *w, const char *const *units);

#endif
