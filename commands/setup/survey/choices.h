/* Makes the plan of a run. The options override the invitation, and that overrides the machine's record. Defaults fill the
 * rest. So a later run needs only the options that change. */
#ifndef COMMANDS_SETUP_SURVEY_CHOICES_H
#define COMMANDS_SETUP_SURVEY_CHOICES_H

#include "setup/base/job.h"

/* Builds the plan from the record, invitation and options, except for its addresses. 0, or an exit code after an error
 * message. */
int fsd_choices_merge(struct fsd_job *job);

/* Chooses those addresses, and the members to join. */
fsd_step_fn fsd_choices_addresses;

/* After the application is found: refuses to change what cannot change any more. */
fsd_step_fn fsd_choices_check_changes;

#endif
