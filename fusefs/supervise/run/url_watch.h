/* Lets a standby request the URL of `setup` as a client does, in a child of `dqlitefs run`, so that no answer delays a failover.
 * The child tells the daemon what it has found, and the daemon judges that: daemon/app/url.h. [main thread] */
#ifndef FUSEFS_SUPERVISE_RUN_URL_WATCH_H
#define FUSEFS_SUPERVISE_RUN_URL_WATCH_H

#include "supervise/run/process.h"

/* Begins as all zeros. */
struct fsd_url_watch {
	uint64_t began_ms; /* of the last request, by rlog_clock_ms(); 0: the next one is due */
};

/* Starts a request in `child` if one is due, and never waits. Only a machine that `stands_by` makes any. */
void fsd_url_watch_advance(struct fsd_url_watch *w, struct fsd_run_child *child,
			   const char *mountpoint, bool stands_by);

#endif
