/* The tour with which a first setup ends: `drill --all` starts the application on each standby, and moves it back.
 *
 * The setup is complete before the tour begins. So a tour that fails or is interrupted fails the command, but undoes nothing.
 */
#ifndef COMMANDS_SETUP_TOUR_H
#define COMMANDS_SETUP_TOUR_H

#include "setup/base/job.h"

/* Before the plan is printed: sets the job's `tour` to FSD_TOUR_PLANNED if this run is to end with one. */
void fsd_setup_tour_plan(struct fsd_job *job);

/* After the last machine has joined: makes the planned tour, and notes its outcome in the job and in the result.
 * False after an error message. */
bool fsd_setup_tour_make(struct fsd_job *job);

#endif
