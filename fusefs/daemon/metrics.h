/* The node's numbers in the text format of Prometheus. */
#ifndef FUSEFS_METRICS_H
#define FUSEFS_METRICS_H

#include "mount/mount.h"

/* To be freed; NULL: out of memory. `fs` is NULL for a node that is not mounted yet. [any thread] */
char *fsd_metrics(struct fsd *fs);

#endif
