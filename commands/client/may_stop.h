/* May this node stop for a while, without stopping its cluster? [main thread] */
#ifndef COMMANDS_CLIENT_MAY_STOP_H
#define COMMANDS_CLIENT_MAY_STOP_H

#include <jansson.h>
#include "mount/mountinfo.h"

enum fsd_may_stop {
	FSD_MAY_STOP_YES,
	FSD_MAY_STOP_AT_RISK, /* the others could not continue */
	FSD_MAY_STOP_NO,      /* no other node can lead, or the daemon does not answer */
};

/* Can the cluster do without this node for a while? Asks the node's daemon, as root. Prints a line on stderr unless the
 * result is FSD_MAY_STOP_YES. */
enum fsd_may_stop fsd_may_stop_ask(const struct fsd_mountinfo *node);

/* Has an operator drained the node of this status? A tiebreaker avoids leadership even without that. */
bool fsd_status_is_drained(json_t *status);

#endif
