/* Takes a failed or interrupted run of setup back, on every machine that it has changed.
 *
 *   the run                          the way back
 *   began a cluster, or joined one   the undo (undo.h), first on the machines that it has invited
 *   changed options                  the same steps again with the previous options, here and on the machines that got the new ones
 *
 * Two failures stay as they are. A change that has only missed a machine works on the others. And a change while the application
 * was down already may be the remedy, so the previous options would be no better.
 */
#ifndef COMMANDS_SETUP_ROLLBACK_H
#define COMMANDS_SETUP_ROLLBACK_H

#include "setup/base/job.h"

/* Before the first step: notes what works now, also in `job->was_down`. */
void fsd_rollback_prepare(struct fsd_job *job);

/* After a step has failed. Says which, takes the run back if it can, and then sets `job->is_rolled_back`. Ignores SIGINT and
 * SIGTERM from then on. */
void fsd_rollback(struct fsd_job *job);

#endif
