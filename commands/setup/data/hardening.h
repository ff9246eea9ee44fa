/* Gives the mount the protections of the directories that it replaces: their file system's noexec and nosymfollow, and their SELinux
 * label. Every mount has nosuid and nodev.
 *
 * The flags are each machine's own. The label comes from the machine that has the data, because a standby's directory may be new. */
#ifndef COMMANDS_SETUP_DATA_HARDENING_H
#define COMMANDS_SETUP_DATA_HARDENING_H

#include "setup/base/job.h"

#define FSD_CONTEXT_OPTION "o=context" /* the mount option of a label */

/* Sets FSD_PLAN_HARDENING and FSD_PLAN_LABEL by the directories that have yet to move. Refuses if no single label fits them, or if the
 * mount would fail for the operator's label. False after an error message. */
bool fsd_hardening_check(struct fsd_job *job);

/* The node's mount options: the hardening, and then the operator's, which override it. The list lasts as long as the process. */
const char *const *fsd_hardening_mount_options(const struct fsd_job *job);

#endif
