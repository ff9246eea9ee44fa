/* Runs a user's shell command, such as that of `archive --command`. */
#ifndef FUSEFS_SHELL_H
#define FUSEFS_SHELL_H

#include <stdbool.h>
#include <sys/types.h>

#define FSD_SHELL_FAILURE_SIZE 32

/* Starts `sh -c command` with the parameters $1 and $2; a NULL ends them. They are never parsed as shell code. The standard
 * output goes to `output_fd`. The shell gets SIGTERM if the calling thread ends. Returns the pid, or -errno. */
pid_t fsd_shell_start(const char *command, const char *first, const char *second, int output_fd);

/* Takes a status of waitpid(2). Returns false for exit code 0; otherwise `why` says "exit code N" or "signal N". */
bool fsd_shell_has_failed(int status, char why[FSD_SHELL_FAILURE_SIZE]);

#endif
