/* Messages to the systemd that has started this process, by the protocol of sd_notify(3). Other processes send nothing. */
#ifndef FUSEFS_BASE_SYSTEMD_H
#define FUSEFS_BASE_SYSTEMD_H

/* Sends a state such as "READY=1". [any thread] */
void fsd_systemd_notify(const char *state);

/* Resets the timer of WatchdogSec=, if that guards this very process. Frequent calls are cheap. [main thread] */
void fsd_systemd_reset_watchdog(void);

/* Returns `step(arg)`. Meanwhile it extends the unit's timeout after each second in which the calling thread has run. So systemd
 * ends a step that hangs, but not a slow one. [any thread] */
int fsd_systemd_extend_during(int (*step)(void *arg), void *arg);

#endif
