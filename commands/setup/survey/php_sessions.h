/* PHP keeps sessions outside of the application's directory, so a failover would log its users out. */
#ifndef COMMANDS_SETUP_SURVEY_PHP_SESSIONS_H
#define COMMANDS_SETUP_SURVEY_PHP_SESSIONS_H

#include "setup/base/job.h"

/* If the command line names a unit that runs PHP, and nothing decides about its sessions yet, offers to replicate them: with a
 * question at a terminal, and otherwise with a warning. Fails only if the directory cannot be added. */
fsd_step_fn fsd_php_sessions_offer;

#endif
