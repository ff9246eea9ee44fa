/* Named volumes. A plan has only the directory of a volume, ROOT/NAME/_data, which must be the same on every machine. */
#ifndef COMMANDS_SETUP_BINDS_VOLUMES_H
#define COMMANDS_SETUP_BINDS_VOLUMES_H

#include "setup/base/job.h"

/* The directory of a volume that is replicated, or is among the application's places `state`. NULL after an error message. */
const char *fsd_setup_volume_path(const struct fsd_job *job, json_t *state, const char *name);

/* With an invitation: refuses an engine that keeps a replicated volume at another path. */
fsd_step_fn fsd_setup_volumes_check;

/* Creates the replicated volumes that the engine lacks. */
fsd_step_fn fsd_setup_volumes_create;

#endif
