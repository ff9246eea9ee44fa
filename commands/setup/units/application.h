/* The plan's application as steps of setup (job.h), through supervise/workload.h. They do nothing on a tiebreaker. */
#ifndef COMMANDS_SETUP_UNITS_APPLICATION_H
#define COMMANDS_SETUP_UNITS_APPLICATION_H

#include "setup/base/job.h"

/* Which of FSD_PLAN_SERVICE, FSD_PLAN_CONTAINER and FSD_PLAN_COMPOSE is set; FSD_PLAN_KEYS if none. */
enum fsd_plan_key fsd_setup_application_key(const struct fsd_plan *plan);

/* The application's name for a message: "app.service", or "the container app". */
const char *fsd_setup_application_name(const struct fsd_plan *plan);

/* Finds it, and puts its full name and its engine into the plan. On a new first machine, also its user. */
fsd_step_fn fsd_setup_application_find;
/* Finds the application for an undo, which continues if that has been removed. */
fsd_step_fn fsd_setup_application_find_if_any;
/* Closes what they have found. */
void fsd_setup_application_forget(struct fsd_job *job);

/* Puts into the plan how its containers run, if the command line names the application. Refuses another user than on the first
 * machine, and containers that would get other data than the directory's. */
fsd_step_fn fsd_setup_application_check;

/* A new tiebreaker moves the directory's files aside. Refuses that while the application runs on them. */
fsd_step_fn fsd_setup_application_check_tiebreaker;

/* Prints how the application's containers run, as lines of the plan. */
void fsd_setup_application_show(const struct fsd_job *job);

bool fsd_setup_application_runs(struct fsd_job *job);

/* Sets the plan's `was-running` to "yes" or NULL. If only some units run on a joining machine, it gets their names, with blanks. */
void fsd_setup_application_note_running(struct fsd_job *job);

/* Did the member run before setup, according to `was-running`? */
bool fsd_setup_application_member_ran(const struct fsd_job *job, const struct fsd_workload *member);

/* Starts a released member if it ran before setup, and prints the outcome. */
void fsd_setup_application_resume_member(struct fsd_job *job, struct fsd_workload *member);

/* Runs the plan's health command once, as `dqlitefs run` would. Its output appears on stderr if it fails. */
bool fsd_setup_application_is_healthy(const struct fsd_job *job);

/* A step: runs a --claim command that the operator has just typed, once and in the same way. It does so only on the leader, or on the
 * first machine of a new cluster. */
bool fsd_setup_application_try_claim(struct fsd_job *job);

fsd_step_fn fsd_setup_application_hold, fsd_setup_application_stop;
fsd_step_fn fsd_setup_application_release, fsd_setup_application_start;

/* Watches the application for a moment after its start. Returns why it has ended, or NULL. */
const char *fsd_setup_application_early_end(struct fsd_job *job);

#endif
