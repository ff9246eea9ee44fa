/* Warns of the programs that keep using files which a restore replaces or removes. */
#ifndef COMMANDS_BACKUP_RESTORE_USERS_H
#define COMMANDS_BACKUP_RESTORE_USERS_H

#include "backup/restore/job.h"

/* Warns of programs that have files open, on any node. `run` restarts its application, but any other program would continue
 * in files that are removed or replaced. */
void fsd_restore_warn_of_users(const struct fsd_restore *r);

/* Warns of each bind mount of a single replaced file, as containers use: it does not follow a rename. */
void fsd_restore_warn_of_binds(const struct fsd_restore *r);

#endif
