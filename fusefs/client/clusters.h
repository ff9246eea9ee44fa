/* The clusters in which this machine has a node, whether that node runs or not. [main thread] */
#ifndef FUSEFS_CLIENT_CLUSTERS_H
#define FUSEFS_CLIENT_CLUSTERS_H

#include <stddef.h>

#define FSD_NO_CLUSTER "this machine has no cluster: give a MOUNTPOINT, or run 'dqlitefs setup'"

struct fsd_clusters {
	char **paths; /* one absolute mount point for each node, sorted */
	size_t count;
};

/* Lists the mount points of this machine's nodes, sorted. Works for every user, and asks no daemon. Returns 0, also for an
 * empty list; or -errno after a line on stderr, if the list could be incomplete. Free `out` in either case. */
int fsd_clusters_find(struct fsd_clusters *out);
void fsd_clusters_free(struct fsd_clusters *clusters);

#define FSD_AUTO_CLUSTERS __attribute__((cleanup(fsd_clusters_free)))

#endif
