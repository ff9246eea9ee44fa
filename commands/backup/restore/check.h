/* `restore --check` reads the whole source, and has SQLite check each database. */
#ifndef COMMANDS_BACKUP_RESTORE_CHECK_H
#define COMMANDS_BACKUP_RESTORE_CHECK_H

#include "backup/restore/job.h"

/* Checks the tree at `root_fd`, for fsd_archive_check(). Returns the exit code. */
int fsd_restore_check_tree(void *restore, int root_fd, const struct fsd_restored *restored);

/* Checks the backup `file`, or "-". Returns the exit code. */
int fsd_restore_check_backup(struct fsd_restore *r, const char *file);

#endif
