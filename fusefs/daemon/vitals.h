/* Does this node serve its applications? Raft can be in order while requests are stuck or databases cannot be opened.
 * `status`, /readyz and the metrics ask here. Each change is logged and becomes an event.
 */
#ifndef FUSEFS_DAEMON_VITALS_H
#define FUSEFS_DAEMON_VITALS_H

#include <jansson.h>
#include <stdbool.h>
#include "mount/mount.h"

/* ---- stuck requests ----------------------------------------------------------------------------- */

/* The rule that decides when requests count as stuck. It is pure: no clock, no thread. */

#define FSD_STUCK_SECONDS 10u
/* How much longer than the commit timeout a request may be pending while the node does other work. */
#define FSD_STUCK_BUSY_SECONDS 50u

struct fsd_stall {
	unsigned handler_s; /* a handler has run for so long */
	unsigned pending_s; /* a request has been pending for so long */
	/* The node has been idle for so long: it serves, has a leader and disk space, waits for no majority, and yet
	 * neither receives nor applies anything. */
	unsigned idle_s;
	unsigned commit_timeout_s;
	bool serves; /* false: it catches up, which opens may wait for without a limit */
};

/* For how many seconds a request has been stuck; 0: none is. */
unsigned fsd_stall_seconds(const struct fsd_stall *s);

/* ---- the watchdog ------------------------------------------------------------------------------- */

struct fsd_vitals;

struct fsd_trouble {
	unsigned stuck_seconds; /* 0: no request is stuck */
	int open_error;		/* 0, or the positive errno with which `name` cannot be opened */
	char name[WREP_PATH_MAX + 1];
};

/* NULL: out of memory. */
struct fsd_vitals *fsd_vitals_new(struct fsd *fs);

/* Start and stop the watchdog. [main thread] */
void fsd_vitals_start(struct fsd_vitals *v);
void fsd_vitals_stop(struct fsd_vitals *v);

/* The part of the work that may wait for walrepl or for the mount. Call it once a second. [watch.c's task] */
void fsd_vitals_look(struct fsd_vitals *v, const struct rlog_status *status,
		     const struct wrep_health *health);

/* Fills `out`, and returns whether there is any trouble. Waits for no lock that a request can hold. [any thread] */
bool fsd_vitals_trouble(struct fsd_vitals *v, struct fsd_trouble *out);

/* A new object with the keys "stuck_seconds" and "cannot_open" of `status --json`. [any thread] */
json_t *fsd_vitals_json(struct fsd_vitals *v);

#endif
