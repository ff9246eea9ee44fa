/* Sets up TLS between the nodes: from `--tls`, `--secret`, or the secret in the data directory `data`. [main thread]
 *
 * Functions that return an int return 0, or -errno with one line.
 */
#ifndef FUSEFS_ENCRYPTION_H
#define FUSEFS_ENCRYPTION_H

#include <sys/uio.h>
#include "daemon/daemon.h"
#include "daemon/start.h"

#define FSD_SECRET_PATH_SIZE (PATH_MAX + 32)

/* Returns the path of the node's secret file, which may be in `buffer`. That is the file of --secret, or else the one in the
 * data directory, if it exists and --insecure is not given. NULL: the node has no secret. */
const char *fsd_encryption_secret(const struct fsd_options *options, const char *data,
				  char buffer[FSD_SECRET_PATH_SIZE]);

/* Sets `fs->daemon->tls`, which is NULL without a secret and certificates. Needs `fs->mountpoint`. */
int fsd_encryption_open(struct fsd *fs, const struct fsd_options *options, const char *data,
			char errmsg[FSD_ERRMSG_SIZE]);

/* Both store a secret durably in the data directory, and repeat fsd_encryption_open(). The first takes the text of the file.
 * They need `fs->daemon->state_fd`, and nothing may use `fs->daemon->tls` yet. */
int fsd_encryption_keep(struct fsd *fs, const struct fsd_options *options, const char *data,
			struct iovec text, char errmsg[FSD_ERRMSG_SIZE]);
int fsd_encryption_generate(struct fsd *fs, const struct fsd_options *options, const char *data,
			    char errmsg[FSD_ERRMSG_SIZE]);

/* Opens TLS with a token, for rlog_join(). The caller frees `*out`. */
int fsd_encryption_of_token(const struct rlog_token *token, struct rlog_tls **out,
			    char errmsg[FSD_ERRMSG_SIZE]);

#endif
