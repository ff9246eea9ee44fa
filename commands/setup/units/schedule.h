/* The schedule of --drill: a systemd timer on each server, whose service runs `drill --all --scheduled`.
 *
 * Only systemd reads the schedule. The record gets the time within which the next tour must have ended, and the node reports that
 * (daemon/app/shared_options.h), so that the cluster notices a tour that is overdue.
 */
#ifndef COMMANDS_SETUP_UNITS_SCHEDULE_H
#define COMMANDS_SETUP_UNITS_SCHEDULE_H

#include "setup/base/job.h"

/* Refuses a new schedule that systemd does not accept or that does not repeat, and a new --url that
 * tours could not use. Changes nothing. */
fsd_step_fn fsd_schedule_check;

/* Makes the timer follow the plan's schedule, or removes it. Starts no tour. */
fsd_step_fn fsd_schedule_apply;

/* Stops the timer, and waits for the end of a tour that it has started. */
fsd_step_fn fsd_schedule_stop;

#endif
