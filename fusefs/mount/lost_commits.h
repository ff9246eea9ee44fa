/* Writers of a previous mount that may still try to commit by removing their -journal.
 *
 * That removal goes by path, so it reaches this mount. If it finds another connection's journal, SQLite reports success for a
 * transaction that is gone. With --locks=cluster the unlock that follows fails, so only mounts with --locks=node count.
 *
 * The daemon records the name of a journal while that removal is its writer's next call (walrepl/txn/lost.h). A record that a
 * daemon leaves behind ends when nothing holds its mount any more. [any thread; the lock is a leaf]
 */
#ifndef FUSEFS_MOUNT_LOST_COMMITS_H
#define FUSEFS_MOUNT_LOST_COMMITS_H

#include <stdint.h>

/* Reads the records from the state directory, which must stay open. Call it once, before the others. 0 or -errno. */
int fsd_lost_commits_open(int state_fd);

/* Records the new mount's data directory, minor device and first inode number, before applications see it. Logs a failure. */
void fsd_lost_commits_mounted(const char *data, unsigned device, uint64_t first,
			      bool has_node_locks);

/* Adds a record of this mount for the path `journal`. Returns its number, or 0 if the mount needs none. Logs a failure. */
uint32_t fsd_lost_commits_record(const char *journal);
void fsd_lost_commits_erase(uint32_t record);

/* Does a previous mount with a record for `journal` still exist? If so, logs that the caller is refused, and the remedy. */
bool fsd_lost_commits_bar(const char *journal);

#endif
