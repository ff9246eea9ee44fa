/* Read-only requests to the daemon of a mount, for `status`, `wait`, `events` and `run`.
 *
 * Root beside the data directory uses the control socket (client.h). Every other caller uses the status socket in the mount
 * (mount/status_socket.h), and keeps the connection, so that polling does not keep the mount busy.
 */
#ifndef FUSEFS_QUERY_H
#define FUSEFS_QUERY_H

#include <jansson.h>
#include <stdint.h>
#include "mount/mountinfo.h"

/* All fields are private to query.c. */
struct fsd_query {
	struct fsd_mountinfo mount;
	bool uses_control;
	int fd;		   /* the connection to the status socket, or -1 */
	int error;	   /* -errno of the last failure */
	uint64_t retry_ms; /* by rlog_clock_ms(): no new connection before */
};

/* Finds the mount and a socket that the caller may use. Returns 0, also if the daemon does not answer at the moment.
 * Otherwise prints a line on stderr and returns -errno. */
int fsd_query_open(struct fsd_query *q, const char *mountpoint);
void fsd_query_close(struct fsd_query *q);

/* Sends the request and consumes it. Returns the answer, or NULL after a line on stderr, also for an answer that is an error. */
json_t *fsd_query_call(struct fsd_query *q, json_t *request);

/* The same without a line. Returns NULL if there is no answer; a later call reaches a new daemon at the same mount point. */
json_t *fsd_query_ask(struct fsd_query *q, json_t *request);

#endif
