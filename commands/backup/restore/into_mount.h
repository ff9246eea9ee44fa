/* The steps of a restore into a mount: read the source, judge it, stop the application, store the members, and remove the
 * rest. */
#ifndef COMMANDS_BACKUP_RESTORE_INTO_MOUNT_H
#define COMMANDS_BACKUP_RESTORE_INTO_MOUNT_H

#include "backup/backup.h"
#include "backup/restore/job.h"

/* Restores into the mount a->target, and prints the result. Completes a->request. Returns the exit code. */
int fsd_restore_into_mount(struct fsd_restore *r, struct fsd_restore_options *a, bool is_archive);

#endif
