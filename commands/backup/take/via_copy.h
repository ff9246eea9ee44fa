/* The second way to take a backup: build all files in a temporary directory, from a base and the Raft log, and pack that. */
#ifndef COMMANDS_BACKUP_TAKE_VIA_COPY_H
#define COMMANDS_BACKUP_TAKE_VIA_COPY_H

#include "backup/take/job.h"
#include "backup/tree/staging.h"

/* Writes the whole tar file, and removes the temporary copy. Returns 0, or -errno after an error message. */
int fsd_backup_read_via_copy(struct fsd_backup *b);

/* For `export`: begins `copy`, and builds all files of the node in it, as `status` lists them. The caller ends it. False:
 * there is no copy, for lack of room, or after an error message. */
bool fsd_backup_copy_node(const char *data, const json_t *status, struct fsd_staging *copy);

#endif
