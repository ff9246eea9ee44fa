/* The rule that decides when requests count as stuck. It is pure: no clock, no thread. */
#ifndef FUSEFS_STALL_H
#define FUSEFS_STALL_H

#include <stdbool.h>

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

#endif
