/* Warns of a source that may be incomplete or another application's, and refuses it where it would do harm. */
#ifndef COMMANDS_BACKUP_RESTORE_DOUBTS_H
#define COMMANDS_BACKUP_RESTORE_DOUBTS_H

#include "backup/restore/job.h"

/* Refuses --exact for a source that may not have everything. True after an error message. */
bool fsd_restore_refuses_exact(const struct fsd_restore *r);

/* Refuses --exact for what looks like another application's backup, which would remove all data. True after an error
 * message. Call fsd_restore_judge() first. */
bool fsd_restore_refuses_foreign(const struct fsd_restore *r);

/* Gives the mount point the source's owner and mode. Returns 0, or -errno after an error message. */
int fsd_restore_set_top(const struct fsd_restore *r);

/* Repeats the flaws that `backup` has reported, and names the files that the source omits. Returns whether there are any. */
bool fsd_restore_warn_of_flaws(const struct fsd_restore *r);

/* Refuses a backup with flaws unless the operator has chosen it, because an application must not start on half a restore.
 * True after an error message. */
bool fsd_restore_refuses_flaws(const struct fsd_restore *r);

/* Does the restored moment lie within an earlier restore, which the archive has recorded file by file? Then this prints a
 * line. */
bool fsd_restore_is_half_restored(const struct fsd_restored *restored);

#endif
