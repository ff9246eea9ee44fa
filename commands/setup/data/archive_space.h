/* The estimate of the space that the archive of a setup will need. */
#ifndef COMMANDS_SETUP_DATA_ARCHIVE_SPACE_H
#define COMMANDS_SETUP_DATA_ARCHIVE_SPACE_H

#include "setup/base/job.h"

/* Prints the archive's expected size and the free space, as lines of the plan. Prints nothing without an archive. */
void fsd_archive_space_report(const struct fsd_job *job);

#endif
