/* Everything that setup can find out before it stops the application. Nothing changes. */
#ifndef COMMANDS_SETUP_SURVEY_CHECKS_H
#define COMMANDS_SETUP_SURVEY_CHECKS_H

#include "setup/base/job.h"

/* Completes the plan with the addresses and the application, and refuses one that would not work on this machine. */
fsd_step_fn fsd_checks_pass;

/* Tries a new health command of an invitation, if the application runs here. Call it only after the plan has been shown. */
fsd_step_fn fsd_checks_invited_health;

/* Refuses to finish or undo a move after which the application may have written newer data than the original has. */
fsd_step_fn fsd_checks_unused_since_move;

/* Warns if a newly given archive has another cluster's files. Only a node that has joined knows its cluster, so this comes late. */
fsd_step_fn fsd_checks_other_histories;

#endif
