/* Programs other than the application that use its directory. They would stay with the old files when setup replaces it.
 *
 * Setup refuses while one of them would write there: it has a file open for writing or a writable bind, or it is a unit or a container
 * that works in the directory. The others get a warning, with the command that brings them to the new directory.
 */
#ifndef COMMANDS_SETUP_SURVEY_DIRECTORY_USERS_H
#define COMMANDS_SETUP_SURVEY_DIRECTORY_USERS_H

#include "setup/base/job.h"

/* Refuses and warns while the application still runs. What may stop together with the application is left to the next function. */
fsd_step_fn fsd_directory_users_check;

/* Refuses after the application has stopped, and makes no such exception. */
fsd_step_fn fsd_directory_users_check_again;

/* A restart of the node ends the mount under its users. The first function names the services that setup restarts with it, warns
 * of containers, and refuses while another program has a file open. The second stops those services if the node is about to
 * restart, and the third starts them. The record has their names in between, so a repeated setup starts them too. */
fsd_step_fn fsd_directory_users_check_restart, fsd_directory_users_stop, fsd_directory_users_start;

/* Warns of those that would keep the ended mount after an undo. */
fsd_step_fn fsd_directory_users_check_leaving;

/* The check before the last machine's export: it also refuses while a program has a file open, whose writes could miss that. */
fsd_step_fn fsd_directory_users_check_export;

#endif
