/* Restores into an empty directory that is no mount. */
#ifndef COMMANDS_BACKUP_RESTORE_INTO_DIRECTORY_H
#define COMMANDS_BACKUP_RESTORE_INTO_DIRECTORY_H

#include "backup/backup.h"
#include "backup/restore/job.h"

/* Fills the directory a->target, or leaves it empty, and prints the result. Returns the exit code. */
int fsd_restore_into_directory(struct fsd_restore *r, const struct fsd_restore_options *a,
			       bool is_archive);

#endif
