/* Handles the files that a backup cannot read because they are damaged. */
#ifndef COMMANDS_BACKUP_TAKE_DAMAGE_H
#define COMMANDS_BACKUP_TAKE_DAMAGE_H

#include "backup/take/job.h"

/* Waits for the repair of a file of the mount, if it is damaged. Returns as fsd_repairs_await(). */
const char *fsd_backup_await_repair(struct fsd_backup *b, const char *path);

/* Leaves a damaged file out of the backup, and prints `why`, a text as in repairs.h. Returns 0; or -errno after an error message,
 * also if the user has named that file. */
int fsd_backup_leave_out(struct fsd_backup *b, const char *path, const char *why);

#endif
