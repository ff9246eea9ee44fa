/* Takes a cluster that an earlier release ran in plain TCP to a generated secret.
 *
 * Members on several machines are refused, because only the operator can give them a secret in private. The only member of a
 * cluster generates one, unless it is held. A held one, and members that all listen on loopback, convert in three steps:
 *
 *   1. Each starts with the provisional secret, which is the cluster ID behind a prefix. On loopback it also accepts plain TCP,
 *      whose proof is that ID too. So it reaches both converted members and those of 0.10.0, and can be rolled back.
 *   2. The format level rises above that of 0.10.0. The members ask each other for their new secret, and add the smallest
 *      answer to their files. A member that gets none generates one.
 *   3. A member retires the provisional secret and plain TCP once all have answered with its own new secret, or are done.
 *
 * A member's new secret only ever gets smaller. So none changes after one member has seen the same on all.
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

/* Does the node still have the provisional secret? [any thread] */
bool fsd_plain_is_converting(void);

/* May a member run 0.10.0, as far as this node has looked? [any thread] */
bool fsd_plain_may_meet_previous(void);

/* As fsd_peer_calls_answer(). */
typedef json_t *fsd_plain_call_fn(struct fsd *fs, const json_t *request);

/* Start and stop the task that watches the format level, and takes steps 2 and 3. [main thread] */
void fsd_plain_start(struct fsd *fs, fsd_plain_call_fn *call);
void fsd_plain_stop(void);

/* Answers the call "conversion" with {"secret": TEXT} in step 2, {"done": true} after step 3, or an empty object. [any thread
 * that may wait] */
json_t *fsd_plain_perform(void);

#endif
