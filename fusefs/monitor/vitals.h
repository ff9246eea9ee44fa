/* Does this node serve its applications? Raft can be in order while requests are stuck or databases cannot be opened.
 * `status`, /readyz and the metrics ask here. Each change is logged and becomes an event.
 */
#ifndef FUSEFS_MONITOR_VITALS_H
#define FUSEFS_MONITOR_VITALS_H

#include "monitor/monitor.h"

/* ---- stuck requests ----------------------------------------------------------------------------- */

/* The rule that decides when requests count as stuck. It is pure: no clock, no thread. */

#define FSD_STUCK_SECONDS 10u
/* How much longer than the commit timeout a request may be pending while the node does other work. */
#define FSD_STUCK_BUSY_SECONDS 50u

struct fsd_stall {
	unsigned handler_s; /* the longest that a handler has been running */
	unsigned pending_s; /* the longest that a request has been pending */
	/* The node has been idle for so long: it serves, has a leader and disk space, waits for no majority, and yet
	 * neither receives nor applies anything. */
	unsigned idle_s;
	unsigned commit_timeout_s;
	/* False: it catches up or stores a large file, which requests may wait for without a limit. */
	bool serves;
};

/* For how many seconds a request has been stuck; 0: none is. */
unsigned fsd_stall_seconds(const struct fsd_stall *s);

/* ---- the watchdog ------------------------------------------------------------------------------- */

/* Creates the watchdog, and does not start it. NULL: out of memory. */
struct fsd_vitals *fsd_vitals_new(const struct fsd_monitor *m);

/* Start and stop the watchdog. [main thread] */
void fsd_vitals_start(struct fsd_vitals *v);
void fsd_vitals_stop(struct fsd_vitals *v);

/* Checks progress and failed opens, which may wait for walrepl or the mount. Call it once a second. [watch.c's task] */
void fsd_vitals_look(struct fsd_vitals *v, const struct rlog_status *status,
		     const struct wrep_health *health);

#endif
