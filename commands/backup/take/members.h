/* Writes the tar file of a backup from a temporary copy. */
#ifndef COMMANDS_BACKUP_TAKE_MEMBERS_H
#define COMMANDS_BACKUP_TAKE_MEMBERS_H

#include "backup/backup.h"
#include "backup/node_copy.h"
#include "backup/tree/output.h"

/* Writes the wanted files to `output`, and then the list with the keys of `about`, which it consumes. Removes files from the copy
 * as it goes, to make room. Fills the numbers in `out`. Returns 0, or -errno after an error message. */
int fsd_backup_write_tar(const struct fsd_node_copy *copy, const struct fsd_output *output,
			 json_t *about, struct fsd_backed_up *out);

#endif
