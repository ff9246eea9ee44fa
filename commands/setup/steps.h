/* The steps from a plain directory to a supervised application on a mount, on the first machine and on one that joins. */
#ifndef COMMANDS_SETUP_STEPS_H
#define COMMANDS_SETUP_STEPS_H

#include "setup/base/job.h"

/* Walks all of them, for a plan that has passed its checks. */
fsd_step_fn fsd_steps_build;

/* One of them. The invitation lists the members, so it changes when a machine has joined. */
fsd_step_fn fsd_steps_write_invitation;

#endif
