/* Sets up TLS between the nodes from `--tls` and `--secret`. [main thread] */
#ifndef FUSEFS_ENCRYPTION_H
#define FUSEFS_ENCRYPTION_H

#include "daemon/daemon.h"
#include "daemon/start.h"

/* Sets `fs->daemon->tls`, which stays NULL without those options. Needs `fs->mountpoint`. Returns 0, or -errno with one line. */
int fsd_encryption_open(struct fsd *fs, const struct fsd_options *options,
			char errmsg[FSD_ERRMSG_SIZE]);

#endif
