/* The processes that the application has on this machine at the moment. */
#ifndef COMMANDS_SETUP_DATA_PROCESSES_H
#define COMMANDS_SETUP_DATA_PROCESSES_H

#include "setup/base/job.h"

/* The directories in /proc of the processes of a found unit, container or group. The list ends with NULL, and lasts as long as
 * this process. */
const char *const *fsd_processes_of(struct fsd_workload *w);

#endif
