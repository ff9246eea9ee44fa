/* What monitoring and load balancers ask, by HTTP: off unless an address is given. [main thread] */
#ifndef FUSEFS_HTTP_H
#define FUSEFS_HTTP_H

#include "daemon/daemon.h"
#include "mount/mount.h"
#include "node/log.h"

struct fsd_http;

/* Listens at `address` and sets fs->daemon->http. The server reports that the node is starting, and reads nothing from `fs`, until
 * fsd_http_note_serving(). Returns 0, or -errno with one line. */
int fsd_http_start(struct fsd *fs, const char *address, char errmsg[FSD_ERRMSG_SIZE]);

/* The node is mounted, and all parts of its `fs` exist. NULL is allowed. */
void fsd_http_note_serving(struct fsd_http *http);

/* Its threads have ended; NULL is allowed. */
void fsd_http_stop(struct fsd_http *http);

#endif
