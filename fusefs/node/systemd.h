/* Messages to the systemd that has started this process, by the protocol of sd_notify(3). Other processes send nothing. */
#ifndef FUSEFS_NODE_SYSTEMD_H
#define FUSEFS_NODE_SYSTEMD_H

/* Sends a state such as "READY=1". [any thread] */
void fsd_systemd_notify(const char *state);

/* Resets the timer of WatchdogSec=, if that guards this very process. Frequent calls are cheap. [main thread] */
void fsd_systemd_reset_watchdog(void);

#endif
