/* Judges each member against the destination, before a restore changes anything. */
#ifndef COMMANDS_BACKUP_RESTORE_JUDGE_H
#define COMMANDS_BACKUP_RESTORE_JUDGE_H

#include "backup/restore/job.h"

/* Counts the members that cannot be restored in r->obstacles, and prints the first of them. Without `has_mount`, only the
 * source is judged. */
void fsd_restore_find_obstacles(struct fsd_restore *r, bool has_mount);

/* Checks that the mount admits each member, and has room for all. 0, or -ECANCELED after an error message. */
int fsd_restore_judge(struct fsd_restore *r);

/* Like fsd_restore_judge(), once the application has stopped. Also finds the equal members and the extraneous entries. Both need the
 * application's last commits, which it may have made on another node. */
int fsd_restore_judge_finally(struct fsd_restore *r);

#endif
