/* The control socket, and the daemon's answers to requests. */
#ifndef FUSEFS_DAEMON_CONTROL_H
#define FUSEFS_DAEMON_CONTROL_H

#include <jansson.h>
#include "daemon/server.h"
#include "mount/mount.h"

/* Creates the control socket in the state directory. Returns a listening descriptor, or -errno with a line in `errmsg`. */
int fsd_control_listen(int state_fd, char errmsg[FSD_ERRMSG_SIZE]);

/* All requests, for root. */
extern const struct fsd_service fsd_control_service;

/* For the status socket (mount/status_socket.h), whose users are not trusted: only "status", "role", "quorum" and
 * "events", without what monitor/redact.c removes. The owner of the mount may also send those about the application. */
extern const struct fsd_service fsd_status_service;

/* The answer to the request "quorum"; see control.c. [any thread that may wait for a peer] */
json_t *fsd_control_quorum(struct fsd *fs, uint64_t index);

#endif
