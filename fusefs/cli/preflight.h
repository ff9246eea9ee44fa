/* What `restore` checks before it changes anything in the mount. */
#ifndef FUSEFS_PREFLIGHT_H
#define FUSEFS_PREFLIGHT_H

#include <jansson.h>
#include <stdbool.h>
#include "cli/tar.h"

struct fsd_preflight {
	const char *data;   /* the data directory, through which the daemon is asked */
	int mount_fd;	    /* the root of the mount */
	const char *source; /* the name of the backup in messages */
	int source_fd;	    /* its file */
	bool force;	    /* existing files may be replaced */
};

/* Read `tar` to its end. Check that it is an intact backup, that the mount accepts every member, and that nothing in the
 * mount is in the way. 0, and `*about` is the backup's list, which the caller releases; or -errno after lines on stderr that
 * name the obstacles. The mount may still change afterwards. */
int fsd_preflight(const struct fsd_preflight *p, struct fsd_tar *tar, json_t **about);

#endif
