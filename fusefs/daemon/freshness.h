/* How fresh this node's reads are, for `status` and the metrics. */
#ifndef FUSEFS_FRESHNESS_H
#define FUSEFS_FRESHNESS_H

#include <jansson.h>
#include "mount/mount.h"

/* The object `reads` of the status; docs/reference/formats.md lists its fields. A new reference. [any thread] */
json_t *fsd_freshness_json(struct fsd *fs);

#endif
