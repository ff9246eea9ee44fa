/* The second way to take a backup: build all files in a temporary directory, from a base and the Raft log, and pack that. */
#ifndef FUSEFS_BACKUP_TAKE_VIA_COPY_H
#define FUSEFS_BACKUP_TAKE_VIA_COPY_H

#include "backup/take/job.h"

/* Writes the whole tar file, and removes the temporary copy. Returns 0, or -errno after an error message. */
int fsd_backup_read_via_copy(struct fsd_backup *b);

#endif
