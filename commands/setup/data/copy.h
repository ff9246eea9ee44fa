/* Setup's imports and exports, which run while the application is stopped. */
#ifndef COMMANDS_SETUP_DATA_COPY_H
#define COMMANDS_SETUP_DATA_COPY_H

#include "setup/base/job.h"

/* Copies the directory `plain` into the folder `below` of the mount, which is relative or empty; without `imports`, the
 * reverse. A damaged database is copied as it is, with a line. A long copy shows its progress on stderr. False after an
 * error message. */
bool fsd_setup_copy(const struct fsd_job *job, const char *below, const char *plain, bool imports);

#endif
