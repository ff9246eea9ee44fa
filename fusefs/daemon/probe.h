/* What the kernel offers a node. `mount` refuses to start by these findings, and `doctor` prints them.
 *
 * The probes try the real system calls, and leave nothing behind: no mount, no changed setting.
 */
#ifndef FUSEFS_PROBE_H
#define FUSEFS_PROBE_H

#include <jansson.h>
#include <stdbool.h>
#include "daemon/findings.h"
#include "mount/mount.h"

struct fsd_fuse_support {
	bool works;		    /* this process can make a FUSE file system */
	const char *no_passthrough; /* if it can: as fsd_kernel_check() */
};

/* Adds what no node can start without: the kernel's version, root, FUSE, /proc. */
void fsd_probe_needs(struct fsd_findings *f, struct fsd_fuse_support *fuse);

/* Adds the capabilities other than CAP_SYS_ADMIN, which fsd_probe_needs() has tried. */
void fsd_probe_capabilities(struct fsd_findings *f);

/* Adds the features that have a fallback. Returns a new object like "paths" of `status --json`, for a mount without
 * options; a path that this user cannot determine is null. */
json_t *fsd_probe_paths(struct fsd_findings *f, const struct fsd_fuse_support *fuse);

/* A new object, "paths" of `status --json`: what this running node uses. [any thread] */
json_t *fsd_paths_in_use(struct fsd *fs);

#endif
