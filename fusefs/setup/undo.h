/* `setup --undo`: takes one machine back to plain directories.
 *
 * There is never a second live copy. While other machines remain, this one leaves the cluster, and its application stays stopped
 * and held. The last machine exports the files, and runs the application on them. A machine on which the application has never
 * used the mount gets its original back.
 */
#ifndef FUSEFS_SETUP_UNDO_H
#define FUSEFS_SETUP_UNDO_H

#include "setup/job.h"

/* Chooses among these, does it or continues it, and prints where the application and its data are now. */
fsd_step_fn fsd_undo;

#endif
