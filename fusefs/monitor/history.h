/* How much was committed, and how long it took, in the last hour: for the plots of the web page. */
#ifndef FUSEFS_HISTORY_H
#define FUSEFS_HISTORY_H

#include "mount/mount.h"

#define FSD_HISTORY_SECONDS 2 /* of a sample */
#define FSD_HISTORY_SAMPLES 1800

struct fsd_history;

struct fsd_history *fsd_history_new(struct fsd *fs); /* NULL: out of memory */

/* To be called every FSD_HISTORY_SECONDS or so. `committed`: the last entry that is. [one thread] */
void fsd_history_look(struct fsd_history *h, uint64_t committed);

/* {"seconds": 2, "last": N, "samples": [[RATE, MEAN, P99], ...]}, the samples behind number `after`, the oldest first: entries
 * that the cluster has committed a second; how many ms those took that this node submitted, null without any. To be freed;
 * NULL: out of memory. [any thread] */
char *fsd_history_json(struct fsd_history *h, uint64_t after);

#endif
