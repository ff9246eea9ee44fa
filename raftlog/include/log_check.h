/* The check that no other program has removed or emptied a file of a running node's log.
 *
 * The node writes the term, the vote and the policy again from memory. It cannot do that for a segment. So it continues in a
 * new one, and sets `wants_snapshot` in its status. The loss ends when the owner's snapshot covers the lost entries.
 */
#ifndef RAFTLOG_LOG_CHECK_H
#define RAFTLOG_LOG_CHECK_H

#include "raftlog.h"

/* Checks the files, and begins the repair of lost ones. Returns 0 if all are there, 1 if one was lost, or -errno if it cannot
 * tell. Repeat it until it returns 0. Waits for the disk. [one thread at a time, not the loop] */
int rlog_check_files(struct rlog *log);

/* The directory that the log writes to, whatever its name is by now. The descriptor stays the log's. [any thread] */
int rlog_directory_fd(struct rlog *log);

#endif
