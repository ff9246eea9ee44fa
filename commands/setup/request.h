/* Finds the directories of a command that names only the application, or volumes. */
#ifndef COMMANDS_SETUP_REQUEST_H
#define COMMANDS_SETUP_REQUEST_H

#include "setup/setup.h"

/* Rewrites `request` as if the operator had typed the paths. They come from the application's record, or else from a choice
 * (state.h). Changes nothing on the machine. Returns 0, or the exit code after an error message. */
int fsd_request_complete(struct fsd_setup_request *request);

#endif
