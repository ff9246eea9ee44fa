/* The daemon's main loop. */
#ifndef FUSEFS_DAEMON_SERVE_H
#define FUSEFS_DAEMON_SERVE_H

#include "mount/mount.h"

/* Serves until a signal, an unmount or a failure, and then shuts down in order. Returns the process's exit code. SIGTERM,
 * SIGINT and SIGHUP must be blocked in all threads. */
int fsd_serve(struct fsd *fs, int control_fd);

/* Starts the threads and sockets of fsd_serve() ahead of it, for a command that is part of the start. Only the first call counts. */
void fsd_serve_early(struct fsd *fs, int control_fd);

/* Shuts down in place of fsd_serve(). False, and nothing happens, without an earlier fsd_serve_early(). */
bool fsd_serve_abandon(struct fsd *fs);

#endif
