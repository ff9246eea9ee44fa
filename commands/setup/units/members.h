/* The plan's list of units or containers, and how it changes. */
#ifndef COMMANDS_SETUP_UNITS_MEMBERS_H
#define COMMANDS_SETUP_UNITS_MEMBERS_H

#include "setup/base/job.h"

/* Adds the typed names to the recorded ones, and takes out those of --drop. A command that names all of them sets their order. */
fsd_step_fn fsd_members_merge;

/* Stops and releases those that the record has, and the plan no longer. Call it before the plan is saved. */
fsd_step_fn fsd_members_release_dropped;

/* The units or containers that the plan adds to the record's, and that run now. The list lasts as long as the process. */
const char *const *fsd_members_added_and_running(const struct fsd_job *job);

/* Starts the units or containers `names`, which are not held. False after an error message. */
bool fsd_members_start(const struct fsd_job *job, const char *const *names);

/* The list as " --service A --service B". */
const char *fsd_members_options(enum fsd_plan_key key, const char *const *names);

#endif
