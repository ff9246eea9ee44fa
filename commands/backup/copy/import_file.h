/* Imports one file, which gets its name when it is complete. The copy is read back and compared, and SQLite checks it. The
 * source is not changed. copies.h describes how a database with a -wal or a -journal is read. */
#ifndef COMMANDS_BACKUP_COPY_IMPORT_FILE_H
#define COMMANDS_BACKUP_COPY_IMPORT_FILE_H

#include "backup/copy/job.h"

/* The `file` of struct fsd_copy for an import. */
int fsd_copy_import_file(struct fsd_copy *c, struct fsd_entry *e);

/* The `hard_link` of struct fsd_copy for an import. */
int fsd_copy_import_hard_link(struct fsd_copy *c, struct fsd_entry *e,
			      const struct fsd_sink *first);

#endif
