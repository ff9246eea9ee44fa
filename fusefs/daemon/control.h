/* The control socket, and the daemon's answers to requests. */
#ifndef FUSEFS_CONTROL_H
#define FUSEFS_CONTROL_H

#include <jansson.h>
#include "mount/mount.h"

/* The socket in the state directory. A listening descriptor, or -errno with one line. */
int fsd_control_listen(int state_fd, char errmsg[FSD_ERRMSG_SIZE]);

/* The line that answers a request, to be freed; NULL: out of memory. `fd`: the connection that it came on, which stays the
 * caller's; -1: there is none. [any thread] */
char *fsd_control_answer(struct fsd *fs, const char *request, int fd);

/* The answer to a request that changes nothing and reveals no secret: "status", "role", "quorum" or "events". A new
 * reference; NULL for any other request, and when out of memory. [any thread that may wait for a peer] */
json_t *fsd_control_query(struct fsd *fs, const json_t *request);

#endif
