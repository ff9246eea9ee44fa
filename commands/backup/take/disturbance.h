/* Decides whether a backup that programs have disturbed can start over via a temporary copy. */
#ifndef COMMANDS_BACKUP_TAKE_DISTURBANCE_H
#define COMMANDS_BACKUP_TAKE_DISTURBANCE_H

#include <stdio.h>
#include "backup/take/job.h"

/* Notes the reason, and returns FSD_DISTURBED. */
__attribute__((format(printf, 2, 3))) int fsd_backup_disturbed(struct fsd_backup *b,
							       const char *format, ...);

/* Notes that SQLite could not read a database. Returns FSD_DISTURBED: a backup from a temporary copy needs no SQLite, and waits
 * for a repair. */
int fsd_backup_cannot_read(struct fsd_backup *b, const char *name, const char *problem);

/* The free bytes that a temporary copy needs: for the base, and for the files that are made of it. */
uint64_t fsd_backup_room_for_copy(const struct fsd_backup *b);

/* Is the temporary directory known to have less than fsd_backup_room_for_copy()? May walk the data directory once, to count holes. */
bool fsd_backup_lacks_room_for_copy(struct fsd_backup *b);

/* Can the output be rewound, and a temporary copy be made? */
bool fsd_backup_can_start_over(struct fsd_backup *b);

/* Handles a file that existed at the backup's moment, but was changed or removed before it was read. Returns FSD_DISTURBED if
 * the backup can start over; otherwise warns, marks it as incomplete, and returns 0. */
int fsd_backup_lose_file(struct fsd_backup *b, const char *path, const char *how);

/* Sets `file_bytes` and `database_bytes` from the daemon's status. */
void fsd_backup_note_sizes(struct fsd_backup *b, const json_t *status);
/* Is the directory for temporary files writable, and has it room for a temporary copy? */
bool fsd_backup_can_copy(struct fsd_backup *b);

#endif
