/* The daemon's main loop. */
#ifndef FUSEFS_DAEMON_SERVE_H
#define FUSEFS_DAEMON_SERVE_H

#include "mount/mount.h"

/* Serves until a signal, an unmount or a failure, and then shuts down in order. Returns the process's exit code. SIGTERM,
 * SIGINT and SIGHUP must be blocked in all threads. */
int fsd_serve(struct fsd *fs, int control_fd);

#endif
