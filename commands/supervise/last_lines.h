/* The last lines that a workload has printed on this machine, for the message of a failed tour: daemon/app/last_lines.h. */
#ifndef COMMANDS_SUPERVISE_LAST_LINES_H
#define COMMANDS_SUPERVISE_LAST_LINES_H

#include "supervise/base/workload.h"

/* Reads the application's last lines of output from the journal or the engine, and delivers them to the node, if that has an
 * order for them. It waits for both, and may change the workload's `error`. [the child of a proof] */
void fsd_last_lines_deliver(struct fsd_workload *w);

#endif
