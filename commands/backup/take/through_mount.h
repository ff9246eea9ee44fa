/* The first way to take a backup: list the files, fix the moment, and read everything through the mount. */
#ifndef COMMANDS_BACKUP_TAKE_THROUGH_MOUNT_H
#define COMMANDS_BACKUP_TAKE_THROUGH_MOUNT_H

#include "backup/take/job.h"

/* Writes the whole tar file. `listed` and `applied` are the databases and the applied index in the node's status. Returns 0,
 * FSD_DISTURBED, or -errno after an error message. */
int fsd_backup_read_through_mount(struct fsd_backup *b, const json_t *listed, uint64_t applied);

#endif
