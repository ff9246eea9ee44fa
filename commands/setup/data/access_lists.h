/* Can the application do without the access control lists of its files? The import drops them (backup/tree/acl.h). */
#ifndef COMMANDS_SETUP_DATA_ACCESS_LISTS_H
#define COMMANDS_SETUP_DATA_ACCESS_LISTS_H

#include "backup/tree/walk.h"
#include "setup/base/job.h"

/* Refuses the entry of the directory `top` if a user of the application would lose access. If setup knows no user but root,
 * any user counts, because a server may start its workers only on demand. Warns of the first other list. False after an
 * error message. */
bool fsd_access_lists_check(struct fsd_job *job, const char *top, const struct fsd_entry *e);

#endif
