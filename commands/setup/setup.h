/* `dqlitefs setup`: takes an application from a plain directory to a replicated one, and back.
 *
 * Setup is a client. It writes the configuration files that the manual describes, enables the packaged units, and calls the other
 * commands. It first checks everything that it can without a change. Then it walks a table of steps, each of which looks whether
 * its result is there, so a second run continues one that was killed. After a failure, it takes its changes back
 * (rollback.h). It deletes no data, and overwrites only its own files.
 *
 * [main thread]
 */
#ifndef COMMANDS_SETUP_SETUP_H
#define COMMANDS_SETUP_SETUP_H

#include "setup/base/job.h"

/* Prints the plan and the result on stdout, and the cause of a failure on stderr. Completes `request`. Returns the exit code. */
int fsd_setup(struct fsd_setup_request *request);

#endif
