/* Tries the import's own checks (backup/importable.h) on the directories that are yet to be imported, while the application still
 * runs. It takes no lock, and changes no file. */
#ifndef COMMANDS_SETUP_SURVEY_IMPORT_SURVEY_H
#define COMMANDS_SETUP_SURVEY_IMPORT_SURVEY_H

#include "locals.h"
#include "setup/base/job.h"

/* The mount option for a directory in /etc. At each upgrade, dpkg unpacks a package's configuration files under such names, even
 * unchanged ones. That must also succeed on a standby. */
#define FSD_LOCAL_DPKG_FILES "local=" WREP_DPKG_GLOB

/* Refuses what the import would leave out, or has no room for. Adds the mount options that the files need to the plan, unless the
 * operator has set them. Sets the job's `downtime`. */
fsd_step_fn fsd_import_survey_check;

#endif
