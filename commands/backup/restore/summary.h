/* Prints the result of a restore on standard output. */
#ifndef COMMANDS_BACKUP_RESTORE_SUMMARY_H
#define COMMANDS_BACKUP_RESTORE_SUMMARY_H

#include "backup/restore/job.h"

/* Prints, after the summary, which files that the source lacks were removed or remain. Returns the exit code. */
int fsd_restore_print_extraneous(struct fsd_restore *r);

/* Prints what was `done` ("restored"), as of the moment `taken`. Returns the exit code. */
int fsd_restore_print_summary(const char *done, size_t databases, size_t files, const char *taken);

/* Prints why nothing was restored. Returns the exit code. */
int fsd_restore_print_skipped(const char *why);

/* Writes the time and the log index of an archive's moment to `out`, and returns `out`. */
const char *fsd_restore_moment_text(const struct fsd_restored *restored, char out[FSD_SHOWN_SIZE]);

#endif
