/* Takes a cluster that an earlier release ran in plain TCP to a generated secret.
 *
 * Members on several machines are refused, because only the operator can give them a secret in private. The only member of a
 * cluster, and members that all listen on loopback, convert in three steps:
 *
 *   1. Each generates a secret. On loopback it also accepts plain TCP from root, as 0.10.0 does. So it reaches all members,
 *      and can be rolled back.
 *   2. Each asks the control sockets of the others for their secrets, and adopts the smallest. No secret crosses a link.
 *   3. A member ends plain TCP once all have its secret, and the format level is above that of 0.10.0.
 *
 * Until step 3, the file begins with a mark: the same secret behind a prefix. The mark is a secret too, so a node that joins
 * with a token receives it, and converts with the others.
 */
#ifndef FUSEFS_DAEMON_PLAIN_H
#define FUSEFS_DAEMON_PLAIN_H

#include <jansson.h>
#include "daemon/checks.h"

/* Does nothing unless the node has a log, and neither a secret nor an option that decides. Then it refuses a member of several
 * machines, and with `writes` gives any other its secret file. Returns 0, or -errno with one line. [main thread] */
int fsd_plain_check(struct fsd_start *st, bool writes);

/* Takes note of the node's secret file, which may be NULL. Returns whether the node has to accept plain TCP. [main thread, before
 * fsd_plain_start()] */
bool fsd_plain_open(const struct fsd *fs, const struct fsd_options *options, const char *secret);

/* Is step 3 still to come? [any thread] */
bool fsd_plain_is_converting(void);

/* May a member run 0.10.0, as far as this node has looked? [any thread] */
bool fsd_plain_may_meet_previous(void);

/* Start and stop the task that watches the format level, and takes steps 2 and 3. [main thread] */
void fsd_plain_start(struct fsd *fs);
void fsd_plain_stop(void);

/* Answers the control request "conversion" with {"secret": TEXT, "done": BOOL}. The object is empty if an option decides the
 * node's encryption. [any thread that may wait] */
json_t *fsd_plain_answer(const struct fsd *fs);

#endif
