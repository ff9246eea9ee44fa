/* What becomes of the mount point itself, the bare directory that is there while nothing is mounted
 * (mount/beneath.h). */
#ifndef FUSEFS_BARE_H
#define FUSEFS_BARE_H

#include "daemon/start.h"

/* Is this a cluster to try things with, whose directories will be removed soon? `listen`: as given, or NULL. */
bool fsd_is_trial(const char *mountpoint, const char *listen);

/* For a new node, after the mount, if the directory `fd` beneath it belongs to another user or group than root: a node that has
 * formed the cluster gives the mount that owner and mode, and a node that has joined tells if the cluster's owner differs.
 * `fd` may be -errno. [main thread] */
void fsd_bare_pass_on_owner(struct fsd *fs, const struct fsd_options *options, int fd,
			    bool is_founder);

/* Protect the directory, unless the options say otherwise, and tell of it, and of files that the mount hides. `fd` is
 * fsd_beneath_open()'s from before the mount, or its error; it is closed. [main thread] */
void fsd_bare_settle(const struct fsd *fs, const struct fsd_options *options, int fd);

#endif
