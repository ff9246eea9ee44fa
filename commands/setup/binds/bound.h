/* The steps that move the bound directories and the left folders (client/layout.h) to their places, and back.
 *
 * Such a path is *pending* while the plan has it, but not in FSD_PLAN_BOUND. `run` starts nothing then.
 *
 *   a directory     moved aside -> imported into a draft -> the draft is renamed -> bound
 *   a left folder   moved out of the original, or else out of the mount ---------> bound
 *
 * Only the machine that has the path in FSD_PLAN_IMPORTED changes the mount. In a cluster that runs already, it keeps the
 * application stopped everywhere meanwhile. From the rename on, the other machines refuse to start it until they bind that too.
 */
#ifndef COMMANDS_SETUP_BINDS_BOUND_H
#define COMMANDS_SETUP_BINDS_BOUND_H

#include "client/layout.h"
#include "setup/base/job.h"

/* bound_checks.c: refuses paths that cannot be moved, and decides whether their data comes from this machine. */
fsd_step_fn fsd_bound_check;

/* Refuses an existing folder for the source of `b` in which another user than root could replace that. False after an error
 * message. */
bool fsd_bound_check_folder(const struct fsd_binding *b);

/* bound.c, in this order. The first and the last do nothing in a machine's first setup. */
fsd_step_fn fsd_bound_pause, fsd_bound_move_aside, fsd_bound_import, fsd_bound_finish_move,
	fsd_bound_resume;

/* Exports the folder `below` of the mount, which is relative or empty, into a new directory `draft`. False after an error
 * message. */
bool fsd_bound_export_part(const struct fsd_job *job, const char *below, const char *draft);

/* bound_undo.c: takes back the pending paths of a machine that was set up without them. */
fsd_step_fn fsd_bound_take_back;

#define FSD_EXPORT_SUFFIX \
	".undo-draft" /* a later attempt removes it, so no operator may think of it */

/* On the last machine, while its node runs. */
fsd_step_fn fsd_bound_check_export, fsd_bound_check_room, fsd_bound_export;

/* After the node has ended, and the mount point has its files: puts the exports or the originals in place, as the stage says. */
fsd_step_fn fsd_bound_return;

#endif
