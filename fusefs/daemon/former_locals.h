/* Replicates the files that were local until this start, before applications are told that the mount is ready. */
#ifndef FUSEFS_DAEMON_FORMER_LOCALS_H
#define FUSEFS_DAEMON_FORMER_LOCALS_H

#include "daemon/start.h"

/* Tells the user of those that stay aside. [main thread, once the mount serves] */
void fsd_former_locals_replicate(struct fsd *fs, const struct fsd_options *options);

#endif
