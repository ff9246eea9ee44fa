/* How a starting node uses --join and --token. [main thread]
 *
 * A new node authenticates itself with its secret or certificate. Without one it needs a token: from --token, or from the
 * member itself if that runs on this machine. It then stores the secret that the cluster sends. A member needs neither
 * option, and they must not mislead its operator.
 *
 * Functions that return an int return 0, or -errno with one line in `st->errmsg`.
 */
#ifndef FUSEFS_DAEMON_JOINING_H
#define FUSEFS_DAEMON_JOINING_H

#include "daemon/checks.h"

/* Has the node no secret and no certificate, although it must encrypt? Needs fsd_encryption_open(). */
bool fsd_joining_lacks_credential(const struct fsd_start *st);

/* Returns the address at which a new node listens without --listen. It may be in `buffer`. */
const char *fsd_joining_default_address(const struct fsd_options *options,
					char buffer[FSD_ADDRESS_SIZE]);

/* Refuses a new node that has no credential for the member at `peer`, with the command that gives it a token. */
int fsd_joining_refuse(struct fsd_start *st, const char *peer);

/* For a new node: checks that `peer` is a member that accepts it. Sets `st->token_tls` if that takes a token. Changes nothing
 * anywhere. */
int fsd_joining_check(struct fsd_start *st, const char *peer);

/* Makes the new node a member of the cluster of `st->peer`, after that check. Its identity must be stored, with a claim. Sets
 * the identity's cluster, and stores and uses the secret that a token yields. The errors include those of rlog_join(). */
int fsd_joining_join(struct fsd_start *st);

/* For a node that has a Raft log: asks `st->peer`, if that is set, to add it again or to note its address. Refuses a --join
 * that was meant to lead to another cluster. */
int fsd_joining_confirm(struct fsd_start *st);

#endif
