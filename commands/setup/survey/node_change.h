/* How a running node gets new options. A reload keeps its programs running. A restart ends their connections, and is the choice only
 * in the mode `single`, if the daemon says that no reload can do, or if it has no leader: the old options may be the cause of that.
 */
#ifndef COMMANDS_SETUP_SURVEY_NODE_CHANGE_H
#define COMMANDS_SETUP_SURVEY_NODE_CHANGE_H

#include "setup/base/job.h"

/* Sets the job's `reloads_node`, or announces the restart in the plan. Refuses what the daemon refuses. Changes nothing. */
fsd_step_fn fsd_node_change_check;

#endif
