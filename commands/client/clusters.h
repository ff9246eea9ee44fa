/* The clusters in which this machine has a node, whether that node runs or not. [main thread] */
#ifndef COMMANDS_CLIENT_CLUSTERS_H
#define COMMANDS_CLIENT_CLUSTERS_H

#include "base/strv.h"

#define FSD_NO_CLUSTER \
	"this machine has no cluster: give a MOUNTPOINT, or run 'dqlitefs setup' or 'dqlitefs mount'"

/* Fills the empty list `*out` with the mount points of this machine's nodes, sorted. Works for every user, and asks no daemon.
 * Returns 0, also without any; or -errno after an error message, if the list could be incomplete. */
int fsd_clusters_find(const char ***out);

/* Complains that fsd_clusters_find() has found nothing. Names each stopped node that has a default data directory, with the
 * command that starts it. Such a node is not listed, because nothing says that it should run. */
void fsd_clusters_complain_of_none(void);

#endif
