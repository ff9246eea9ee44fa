/* The other clusters that setup has made on this machine. Their records tell what they own, also while they are stopped. */
#ifndef COMMANDS_SETUP_SURVEY_OTHER_CLUSTERS_H
#define COMMANDS_SETUP_SURVEY_OTHER_CLUSTERS_H

#include "setup/base/job.h"

/* Reads all records but the job's own. Call it once, before the functions below. */
void fsd_other_clusters_read(const struct fsd_job *job);

/* The directory of the cluster whose node or status page needs HOST:PORT, or NULL. */
const char *fsd_other_clusters_port_owner(const char *address);

/* Refuses a plan that newly takes another cluster's application, port, archive or floating address. */
fsd_step_fn fsd_other_clusters_check;

#endif
