/* Finds the databases of a service that opens them only for a moment, as a PHP application does. */
#ifndef COMMANDS_SETUP_SURVEY_CLOSED_DATABASES_H
#define COMMANDS_SETUP_SURVEY_CLOSED_DATABASES_H

#include "setup/base/job.h"

/* If a new cluster would begin without a database, sets FSD_PLAN_DATABASES to those in the usual places that belong to a user of the
 * service's processes. Root owns too much to count. Never fails, because the missing database gets a warning anyway. */
fsd_step_fn fsd_closed_databases_find;

#endif
