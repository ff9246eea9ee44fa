/* Everything that setup can find out before it stops the application. Nothing changes. */
#ifndef FUSEFS_SETUP_CHECKS_H
#define FUSEFS_SETUP_CHECKS_H

#include "setup/job.h"

/* Completes the plan with the addresses and the application, and refuses one that would not work on this machine. */
fsd_step_fn fsd_checks_pass;

#endif
