/* The policy: decisions that apply to the whole cluster.
 *
 *   - The hold. No leader writes an entry above the held format level (format.h), so that the members can return to
 *     a release that reads no more than that.
 *   - The tokens (token.h) that have been used, and the round of tokens. A token of an earlier round is void.
 *
 * The policy cannot be an entry of the log: a hold is needed exactly while an earlier release may lead. Instead every
 * node keeps it in a file, and tells it to the others in its profile, which is the first message on each connection.
 * Nodes merge what they hear, so all members arrive at the same policy, also those that were down or join later.
 *
 * A leader counts a member as RLOG_FORMAT_OLDEST until it has that member's profile. So one member that holds is
 * enough to bind every leader that starts afterwards, even if no other node has ever heard of the hold.
 *
 * A leader spreads the use of a token before the entry that adds the node, on the same connections. So every later leader,
 * which has that entry, knows of the use.
 */
#ifndef RAFTLOG_POLICY_H
#define RAFTLOG_POLICY_H

#include "raftlog.h"

/* Both functions store the change on this node and start to spread it. `profile.has_policy` in rlog_status() shows
 * which members have stored it. They return 0, -EIO (the loop has ended), or the -errno of the file, in which case
 * nothing has changed. [any thread but the loop] */

/* Holds the cluster at `level`; 0 ends the hold. Also returns -ERANGE: this node's log already needs more. */
int rlog_hold_format(struct rlog *log, unsigned level);
/* Voids all tokens that have been made so far. */
int rlog_close_joining(struct rlog *log);

/* Ends `awaits_operator` of rlog_status() on all members. This decision is not stored: removing the recovered member makes it
 * last. Returns 0 or -EIO. [any thread but the loop] */
int rlog_continue(struct rlog *log);

/* Like rlog_hold_format() for a node that does not run. `policy_file` is as in struct rlog_config. Returns 0, -ERANGE (the
 * level is below RLOG_FORMAT_OLDEST), -EBADMSG (the file is damaged), or -errno. [any thread] */
int rlog_hold_format_in_file(const char *policy_file, unsigned level);

/* Like rlog_format_needed() for the log in `dir`, which no daemon has open. Returns 0, or -errno with one line in
 * `errmsg`. [any thread] */
int rlog_format_needed_in(const char *dir, unsigned *level, char errmsg[RLOG_ERRMSG_SIZE]);

#endif
