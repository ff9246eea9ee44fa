/* Units of the application that may serve something else too, as a web server with other sites does.
 *
 * Setup keeps a unit stopped wherever the application does not run, and so takes those sites down. A unit counts as the
 * application's own if something ties it to a replicated directory: its name, its settings, its package, or its user.
 */
#ifndef COMMANDS_SETUP_SURVEY_SHARED_UNITS_H
#define COMMANDS_SETUP_SURVEY_SHARED_UNITS_H

#include "setup/base/job.h"

/* Might this unit of the application serve something else too? Yes if nothing ties it to the directories. False for a
 * container. */
bool fsd_shared_unit_is(struct fsd_job *job, const struct fsd_workload *member);

/* Warns of each such unit that runs, before this machine holds it for the first time. It never fails. */
fsd_step_fn fsd_shared_units_check;

/* Is the member a unit whose first process has PHP loaded? */
bool fsd_shared_unit_runs_php(struct fsd_workload *member);

#endif
