/* Exports one file. SQLite copies a database, so that a damaged one replaces no earlier export. Each copy
 * replaces an earlier one atomically. */
#ifndef COMMANDS_BACKUP_COPY_EXPORT_FILE_H
#define COMMANDS_BACKUP_COPY_EXPORT_FILE_H

#include "backup/copy/job.h"

/* The `file` of struct fsd_copy for an export. */
int fsd_copy_export_file(struct fsd_copy *c, struct fsd_entry *e);

/* The `hard_link` of struct fsd_copy for an export. */
int fsd_copy_export_hard_link(struct fsd_copy *c, struct fsd_entry *e,
			      const struct fsd_sink *first);

/* Waits for the repair of a damaged file, or leaves it out. Returns as `damaged` of struct fsd_walk. */
int fsd_copy_export_damaged(void *copy, struct fsd_entry *e);

#endif
