/* The setting that keeps the results of tours. tours.h has its shape. Nothing here waits. [any thread] */
#ifndef FUSEFS_DAEMON_APP_TOUR_RESULTS_H
#define FUSEFS_DAEMON_APP_TOUR_RESULTS_H

#include <jansson.h>
#include "mount/mount.h"

#define FSD_TOUR_SETTING "tour"

/* The results of the tours (tours.h) as a new object, or NULL if the cluster has none. */
json_t *fsd_tour_results(const struct fsd *fs);

#endif
