/* Decides whose shared options count, together with the node: daemon/app/shared_options.h.
 *
 * Options that were typed here become the cluster's current ones once they work on this machine. They then get a revision above
 * every one that the cluster knows. Until then the record says "applying", so a failed setup shows on all machines.
 */
#ifndef COMMANDS_SETUP_SURVEY_REVISION_H
#define COMMANDS_SETUP_SURVEY_REVISION_H

#include "setup/base/job.h"

/* Waits up to 15 s until the node has all that the cluster has committed. True if it still has not. False also for a node that is
 * stopped. */
bool fsd_revision_stays_without_leader(const struct fsd_job *job);

/* Would the invitation's options replace newer ones on this machine? */
bool fsd_revision_outranks_invitation(const struct fsd_job *job);

/* After the checks: notes in the plan that options are being applied. Refuses typed ones without a leader, unless they are the
 * node's own, which may be the cause. */
fsd_step_fn fsd_revision_begin;

/* When all units work: makes typed options the current ones. */
fsd_step_fn fsd_revision_publish;

/* When the invitation has the options too: reports them as applied, and notes whether they are the current ones. */
fsd_step_fn fsd_revision_finish;

#endif
