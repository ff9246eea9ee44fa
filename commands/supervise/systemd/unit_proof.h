/* What a standby does for its units beside their proof (supervise/base/proof.h). [main thread] */
#ifndef COMMANDS_SUPERVISE_SYSTEMD_UNIT_PROOF_H
#define COMMANDS_SUPERVISE_SYSTEMD_UNIT_PROOF_H

#include "supervise/base/workload.h"

/* Has systemd reload if the files of one of the workload's units have changed, so that a failover starts what the proof reads. It
 * does not while such a file is missing, because the loaded unit could still start. Returns whether it has reloaded. */
bool fsd_unit_reload_if_changed(struct fsd_workload *w);

/* After a proof: {"name": PACKAGE, "state": dpkg's word} for one of the application's packages that dpkg has not finished, borrowed;
 * or NULL. That fails no proof, because `app exec` needs the version in order to repair or roll back. */
json_t *fsd_unit_unfinished_package(const struct fsd_workload *w);

#endif
