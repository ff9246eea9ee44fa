/* What setup tells the operator before its steps and after them. */
#ifndef COMMANDS_SETUP_REPORT_H
#define COMMANDS_SETUP_REPORT_H

#include "setup/base/job.h"

/* Prints the plan, with every command that it will run as root. */
void fsd_report_plan(const struct fsd_job *job);

/* Prints what runs now, what is missing for a failover, and the next command. */
void fsd_report_result(const struct fsd_job *job);

/* Puts the state of the machine after the job into the result of --json. */
void fsd_report_state(const struct fsd_job *job);

/* After a failure or a signal: the state of the application, and the ways on and back. NULL if nothing has changed. */
const char *fsd_report_ways_out(const struct fsd_job *job);

/* Prints the commands that do the work of setup on a machine without systemd. */
void fsd_report_commands(const struct fsd_job *job);

#endif
