/* How fresh this node's reads are, for `status`, events, metrics and /readyz. */
#ifndef FUSEFS_FRESHNESS_H
#define FUSEFS_FRESHNESS_H

#include <jansson.h>
#include "mount/mount.h"
#include "reads.h"

/* Why the node is stale, as a clause for people; NULL: it is not. */
const char *fsd_freshness_reason(enum wrep_staleness staleness);
/* Is the node stale although it is set up for fresh reads? */
bool fsd_freshness_is_lost(enum wrep_staleness staleness);

/* The object `reads` of the status; docs/reference/formats.md lists its fields. A new reference. [any thread] */
json_t *fsd_freshness_json(struct fsd *fs);

#endif
