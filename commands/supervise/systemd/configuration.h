/* The application's configuration files under /etc, as digests that tell nothing without the cluster's secret.
 *
 * The files are those that its packages ship, those that its unit, its containers or --claim name, and all in its own folder, such as
 * /etc/NAME. The record of setup can leave any of them. A file has up to two digests, and equals another machine's if any does:
 *
 *   1. of its path and content
 *   2. the same without this machine's host name and addresses
 *
 * [main thread]
 */
#ifndef COMMANDS_SUPERVISE_SYSTEMD_CONFIGURATION_H
#define COMMANDS_SUPERVISE_SYSTEMD_CONFIGURATION_H

#include "supervise/base/proof.h"

#define FSD_CONFIGURATION_FILES_MAX 4096 /* the search of folders ends there */

/* The paths of the files that the workload's `mentions` lead to, as a new sorted list. */
const char **fsd_configuration_files(const struct fsd_workload *w);

/* Is the resolved `path` under /etc, and neither the machine's own, nor left by the record, nor replicated? */
bool fsd_configuration_allows(const char *mountpoint, const char *path);

/* Must a standby have `end`, the resolved path of a link? Not if a start may create it, or if it is replicated. */
bool fsd_configuration_needs_end(const struct fsd_workload *w, const char *end);

/* After a proof that has passed and filled the workload's `mentions`: a new object {"key": TEXT, "files": {PATH: DIGESTS}}, in the
 * order of the paths. "key" differs with the secret, and between releases that choose other files.
 * NULL: there is no setup, whose record and secret this needs. Adds the files' numbers to `numbers`: listeners.h. */
json_t *fsd_configuration_read(struct fsd_workload *w, json_t *numbers);

/* For a service's proof: adds to the `mentions` what the packages of its unit's `file`, its `program` and its directories have under
 * /etc. Keeps that in the `answers`. 0, or -errno with a line in the `error`. */
int fsd_configuration_mention_packages(struct fsd_workload *w, const char *file,
				       const char *program);

#endif
