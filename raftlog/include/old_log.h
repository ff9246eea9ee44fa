/* Brings the log and the policy of a stopped node to the oldest format level at which a node runs (format.h).
 *
 * No entry is rewritten, because the decoders read every level. The caller keeps daemons out of the directory.
 * [any thread; these functions wait for the disk]
 */
#ifndef RAFTLOG_OLD_LOG_H
#define RAFTLOG_OLD_LOG_H

#include "raftlog.h"

/* Makes the older log in `dir` need RLOG_FORMAT_OLDEST, durably. After a crash it needs either its previous level or that
 * one, and has the same term and vote. Returns 0, or -errno with one line in `errmsg`. */
int rlog_old_log_raise(const char *dir, char errmsg[RLOG_ERRMSG_SIZE]);

/* Returns the level at which `policy_file` (policy.h) holds the cluster, 0 for no hold, -EBADMSG (damaged), or -errno. */
int rlog_old_hold_read(const char *policy_file);

/* Ends that hold, durably. A later decision of the cluster, which this node has missed, still wins. Returns 0 or -errno. */
int rlog_old_hold_end(const char *policy_file);

#endif
