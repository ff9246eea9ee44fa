/* Lets each server request the URL of `setup` as a client does, in a child of `dqlitefs run`, so that no answer delays a failover.
 * The child tells the daemon what it has found, and the daemon judges that: daemon/app/url.h. [main thread] */
#ifndef COMMANDS_SUPERVISE_RUN_URL_WATCH_H
#define COMMANDS_SUPERVISE_RUN_URL_WATCH_H

#include "supervise/run/process.h"

enum fsd_url_role { FSD_URL_IDLE, FSD_URL_STANDS_BY, FSD_URL_LEADS };

/* Begins as all zeros. */
struct fsd_url_watch {
	enum fsd_url_role role;
	uint64_t began_ms; /* of the last request, by rlog_clock_ms(); 0: the next one is due */
};

/* Starts a request in `child` if one is due, and never waits. A leader asks only to learn that the URL answers it. */
void fsd_url_watch_advance(struct fsd_url_watch *w, struct fsd_run_child *child,
			   const char *mountpoint, enum fsd_url_role role);

#endif
