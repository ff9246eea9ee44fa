/* Two histories that have met: what a node's status shows of them, and the operator's choices. [any thread] */
#ifndef FUSEFS_BASE_SPLIT_H
#define FUSEFS_BASE_SPLIT_H

#include <jansson.h>
#include "raftlog.h"

/* Files in the state directory. `recover` leaves the first, which is empty. `member rejoin` writes an address into the second,
 * which replaces --join until the node has joined. */
#define FSD_RECOVERED_FILE "recovered"
#define FSD_REJOIN_FILE "rejoin"

enum fsd_split {
	FSD_SPLIT_NONE,
	FSD_SPLIT_SUCCESSOR,	       /* a member was recovered without this node */
	FSD_SPLIT_CONTRADICTED,	       /* a leader contradicts this node's commits */
	FSD_SPLIT_MEMBER_CONTRADICTED, /* another member reports that of itself */
	FSD_SPLIT_PREDECESSOR,	       /* this node was recovered, and the old cluster runs */
};

/* Returns the first kind that applies. Unless that is none, `*address` then points to the other side's address in `status`. */
enum fsd_split fsd_split_of(const struct rlog_status *status, const char **address);

/* Returns "split" of the status (docs/reference/formats.md): a new object, or JSON's null. */
json_t *fsd_split_json(const struct rlog_status *status, const char *mountpoint);

#endif
