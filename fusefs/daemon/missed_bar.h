/* Bars WAL commits to a database that has a missed commit (monitor/missed.h), until an operator removes the record.
 *
 * The program that has lost one commit would lose the next one too, on any node. So each node publishes the IDs of its barred
 * databases as the fact "missed". The other nodes obey the last one that they have heard, until that node leaves the cluster.
 */
#ifndef FUSEFS_DAEMON_MISSED_BAR_H
#define FUSEFS_DAEMON_MISSED_BAR_H

#include <stdint.h>
#include "mount/mount.h"

/* Stores, reads and publishes this node's records. Call it before the first request, and after each new record. Waits for the disk. */
void fsd_missed_bar_load(const struct fsd *fs);

/* Between these two, a task follows the records and the members' facts. */
void fsd_missed_bar_start(struct fsd *fs);
void fsd_missed_bar_stop(void);
/* Makes the task look now. [any thread] */
void fsd_missed_bar_review(void);

/* Is the database barred? This node's own records also bar their name, which may have a new database by now. [any thread] */
bool fsd_missed_bar_holds(uint64_t id, const char *name);

#endif
