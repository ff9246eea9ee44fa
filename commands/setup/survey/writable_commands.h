/* Root runs a Compose project's files, and commands such as that of --health. A user who can change one of them can become root. */
#ifndef COMMANDS_SETUP_SURVEY_WRITABLE_COMMANDS_H
#define COMMANDS_SETUP_SURVEY_WRITABLE_COMMANDS_H

#include "setup/base/job.h"

/* Warns if another user than root can change or replace such a file. Never fails. */
fsd_step_fn fsd_writable_commands_check;

#endif
