/* Opens a restore's source, and makes the first pass over it, which collects its members and changes nothing. */
#ifndef COMMANDS_BACKUP_RESTORE_READING_H
#define COMMANDS_BACKUP_RESTORE_READING_H

#include "backup/backup.h"
#include "backup/restore/job.h"
#include "backup/tree/walk.h"

/* Visits each entry of the source once. Returns 0, or something else after an error message. */
int fsd_restore_read_source(struct fsd_restore *r, const char *doing, fsd_visit_fn *visit);

/* Makes the first pass over the backup `file`, or "-", and calls `use`. The members last until that returns. Returns the
 * exit code of `use`, or FSD_EXIT_FAILED after an error message. */
int fsd_restore_use_backup(struct fsd_restore *r, const char *file,
			   int (*use)(struct fsd_restore *r));

/* Like fsd_restore_use_backup(), for the tree at `root_fd`, which was made of an archive. */
int fsd_restore_use_tree(struct fsd_restore *r, int root_fd, const struct fsd_restored *restored,
			 int (*use)(struct fsd_restore *r));

/* Does `path` lead to a directory? A source that does is an archive. */
bool fsd_restore_is_directory(const char *path);

/* Returns 0 if the source exists and suits the options, or else the exit code after an error message. */
int fsd_restore_refuse_source(const struct fsd_restore_options *a);

#endif
