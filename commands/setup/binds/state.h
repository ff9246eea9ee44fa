/* The operator's choice for each place where the application keeps data (supervise/base/state.h): replicate it, or leave it. */
#ifndef COMMANDS_SETUP_BINDS_STATE_H
#define COMMANDS_SETUP_BINDS_STATE_H

#include "setup/base/job.h"

/* The places of the job's application, which must be found, as a new object. NULL: see the application's `error`. */
json_t *fsd_setup_state_find(struct fsd_job *job);

/* For a command without a directory: puts the operator's answers into the plan, or without a terminal the plain choice. Fails after
 * a line if that gives no directory. */
bool fsd_setup_state_choose(struct fsd_job *job, json_t *state);

/* Asks at a terminal about each undecided place, and adds the answers to the plan. */
fsd_step_fn fsd_setup_state_check;

/* Refuses if a place remains undecided. It is the last check, because another one may name the cause, such as a mistyped directory. */
fsd_step_fn fsd_setup_state_check_decided;

/* Prints the places that the check of the application's state has found, as lines of the plan. */
void fsd_setup_state_show(void);

/* Would a failover leave data behind, by that check or by any member's report? `status` may be NULL. */
bool fsd_setup_state_is_undecided(const struct fsd_job *job, const json_t *status);

/* Has `run` look again, so that the status agrees with what setup has said. */
fsd_step_fn fsd_setup_state_renew;

#endif
