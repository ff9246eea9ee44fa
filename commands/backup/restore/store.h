/* The second pass of a restore: stores the judged members in the mount. */
#ifndef COMMANDS_BACKUP_RESTORE_STORE_H
#define COMMANDS_BACKUP_RESTORE_STORE_H

#include "backup/restore/job.h"

/* Mimics a query on each database that will be replaced: see fsd_mimic_query(). Call it before any file is stored, because
 * the side file that an open applies could otherwise be a restored one. */
void fsd_restore_query_replaced(const struct fsd_restore *r);

/* The second pass: stores all members. Returns 0, or something else after an error message. */
int fsd_restore_store_members(struct fsd_restore *r);

/* Restores the times of directories, which each new entry has changed, and of databases, which each node has given the time
 * of the commit. With --only, a directory is not as it was, and keeps its time. 0, or -EIO after an error message. */
int fsd_restore_set_times(struct fsd_restore *r);

#endif
