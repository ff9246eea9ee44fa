/* The daemon as a whole, for the command that becomes one. */
#ifndef FUSEFS_DAEMON_RUN_H
#define FUSEFS_DAEMON_RUN_H

#include "daemon/start.h"

/* Starts the node, calls `ready` once it serves, and returns the process's exit code at its end. If it cannot start, it returns
 * -errno as fsd_start(), and `errmsg` may stay as it was. SIGTERM, SIGINT and SIGHUP must be blocked. [main thread, once] */
int fsd_run_daemon(const struct fsd_options *options, void (*ready)(void *arg), void *arg,
		   char errmsg[FSD_ERRMSG_SIZE]);

const char *fsd_libfuse_version(void);

#endif
