/* Handles the files that a backup cannot read because they are damaged. */
#ifndef FUSEFS_BACKUP_TAKE_DAMAGE_H
#define FUSEFS_BACKUP_TAKE_DAMAGE_H

#include "backup/take/job.h"

/* Handles a database that SQLite could not read. Returns FSD_DISTURBED, because a backup from a temporary copy can read it; or
 * -EBADMSG after an error message if it is damaged. */
int fsd_backup_cannot_read(struct fsd_backup *b, const char *name, const char *problem);

/* Leaves the file out of a backup of everything, if it is damaged. Returns whether it did. */
bool fsd_backup_leave_out_if_damaged(struct fsd_backup *b, const char *path);

#endif
