/* Runs `dqlitefs setup` on another machine, and returns its result (result.h). [main thread] */
#ifndef COMMANDS_SETUP_REMOTE_SETUP_H
#define COMMANDS_SETUP_REMOTE_SETUP_H

#include <jansson.h>
#include "setup/base/ssh.h"

struct fsd_remote_setup {
	struct fsd_ssh ssh; /* the caller opens it; `errors` has those of the last command */
	json_t *result;	    /* of the last command; may be NULL */
};

/* Runs `dqlitefs setup ARGUMENTS` on the machine, through a shell, and returns whether it has succeeded. */
bool fsd_remote_setup_run(struct fsd_remote_setup *remote, const char *arguments,
			  const char *input);

/* The texts of an array of the result, as lines that are safe for a terminal. The list ends with NULL, and lasts as long as the
 * process. A text may have line feeds. */
const char *const *fsd_remote_setup_texts(const struct fsd_remote_setup *remote, const char *key);

/* Ends the connection, and releases the result. */
void fsd_remote_setup_close(struct fsd_remote_setup *remote);

#endif
