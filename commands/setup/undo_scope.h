/* Finds out what an undo means while other machines remain: that this machine leaves, or that the whole cluster ends. */
#ifndef COMMANDS_SETUP_UNDO_SCOPE_H
#define COMMANDS_SETUP_UNDO_SCOPE_H

#include "setup/base/job.h"

/* Asks at a terminal, if the request names no machines. For the whole cluster, it adds the other members to `request`, which is
 * the job's. False after an error message if the answer is neither. */
bool fsd_undo_scope_ask(const struct fsd_job *job, struct fsd_setup_request *request);

/* Is the whole cluster to end on a machine that has left it already? */
bool fsd_undo_scope_needs_rejoin(const struct fsd_job *job);

/* Joins again with the invitation of a named machine, so that this one has the current data, and reads the new record. It runs
 * another setup, so the caller must not hold the lock. */
fsd_step_fn fsd_undo_scope_rejoin;

#endif
