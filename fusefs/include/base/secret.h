/* The file of `--secret`. [any thread]
 *
 * It is text (text.h) with one secret per line, the newest last. Blank lines, lines that start with '#', and the blanks
 * around a secret do not count. A secret is printable ASCII. No message of this file contains any part of one.
 */
#ifndef FUSEFS_SECRET_H
#define FUSEFS_SECRET_H

#include "tls.h"

#define FSD_SECRET_MIN_CHARACTERS 32
#define FSD_SECRET_CREDENTIAL "dqlitefs.secret" /* the name for systemd's LoadCredential= */

/* Reads the secrets from `fd`, which may be a pipe. `path` is its name in messages. The caller wipes `out`. Returns 0,
 * or -errno with one line in `errmsg` that names the remedy. */
int fsd_secret_read(int fd, const char *path, struct rlog_secret_list *out,
		    char errmsg[RLOG_ERRMSG_SIZE]);

/* Takes the quotes and the comment off each line that fsd_secret_read() has returned, if a valid secret remains. Release 0.10.0
 * takes the whole line for the secret. With `keeps_lines`, that line therefore stays as an older secret, or alone if the list
 * is full. */
void fsd_secret_unwrap(struct rlog_secret_list *list, bool keeps_lines);

/* Opens `path` for fsd_secret_read(), with these additional `flags` of open(). Returns the descriptor, or -errno with
 * one line in `errmsg`. */
int fsd_secret_open(const char *path, int flags, char errmsg[RLOG_ERRMSG_SIZE]);

/* Returns the path of the credential that systemd has passed to this service, or NULL. The caller owns the text. */
char *fsd_secret_credential(void);

/* Replaces the advice to start or recover the other nodes, which is wrong while they run. */
#define FSD_REFUSED_ADVICE \
	"a member answers but refuses the handshake: give all nodes the same --secret or --tls"

#endif
