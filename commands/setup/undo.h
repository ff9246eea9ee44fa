/* `setup --undo`: takes one machine back to plain directories.
 *
 * The cluster's data never has a second live copy. While other machines remain, this one leaves the cluster. Its application stays
 * stopped and held, unless it ran here before setup, on files that were not imported. The last machine exports the files, and runs
 * the application on them. If nothing was written to the mount, the original returns instead.
 */
#ifndef COMMANDS_SETUP_UNDO_H
#define COMMANDS_SETUP_UNDO_H

#include "setup/base/job.h"

/* Chooses among these, does it or continues it, and prints where the application and its data are now. */
fsd_step_fn fsd_undo;

/* False after an error message if programs have files open in a setup without an application. The undo cannot stop those. */
bool fsd_undo_is_unhindered(const struct fsd_job *job);

#endif
