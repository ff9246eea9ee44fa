/* Units and cron files that seem to belong to the application, but would not move with it.
 *
 * They depend on one of its units, or are tied to its directories (ties.h), or come from the package of its unit. The package
 * of a shared web server does not count. This reads their configuration;
 * directory_users.h finds the processes that use the directory at the moment.
 */
#ifndef COMMANDS_SETUP_SURVEY_RELATED_UNITS_H
#define COMMANDS_SETUP_SURVEY_RELATED_UNITS_H

#include "setup/base/job.h"

/* Warns of them, with the command that takes them in, if the command line names the application or adds a directory.
 * It never fails. */
fsd_step_fn fsd_related_units_check;

#endif
