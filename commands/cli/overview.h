/* `dqlitefs status` without a mount point: all clusters of this machine. [main thread] */
#ifndef COMMANDS_CLI_OVERVIEW_H
#define COMMANDS_CLI_OVERVIEW_H

/* Prints the status or the check of each cluster on this machine, and returns the worst exit code. `scope` is the valid
 * value of --check in lower case, or NULL for no check. */
int fsd_overview_print(const char *scope, bool as_json);

#endif
