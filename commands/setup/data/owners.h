/* Fills the node's table of IDs (base/owners.h) by name.
 *
 * A machine on which the operator names a service, a directory or only the mount notes its users and groups in the plan (supervise/systemd/accounts.h).
 * A name keeps its ID in the cluster for good, so every machine's invitation serves alike. Each run of setup looks the names up again.
 */
#ifndef COMMANDS_SETUP_DATA_OWNERS_H
#define COMMANDS_SETUP_DATA_OWNERS_H

#include "setup/base/job.h"

/* Sets FSD_PLAN_OWNERS and FSD_PLAN_ID_MAP, once the application is found. False after an error message. */
bool fsd_setup_owners_fill(struct fsd_job *job);

/* After fsd_setup_owners_fill(): the ID that FSD_PLAN_USER has on this machine, or NULL. */
const char *fsd_setup_owners_user(const struct fsd_job *job);

/* Prints the IDs that differ here, as lines of the plan. */
void fsd_setup_owners_show(const struct fsd_job *job);

#endif
