/* The first half of `dqlitefs app exec`: stops the application, and runs a command while this node leads. [main thread] */
#ifndef COMMANDS_CLI_APP_EXEC_H
#define COMMANDS_CLI_APP_EXEC_H

/* The code of a turn whose command has succeeded in spite of an interrupt, as apt does. No signal gives this code. */
#define FSD_EXEC_DONE_BUT_INTERRUPTED 199

/* Returns the command's exit code as a shell would, or FSD_EXIT_FAILED. It never ends maintenance: `*resumes` tells whether the
 * caller should. Otherwise it has printed how to go on, unless `is_turn`: one server's part of --all. Needs root. */
int fsd_app_exec(const char *mountpoint, char *const *command, bool is_turn, bool *resumes);

/* Makes this node the leader during maintenance, and waits until it has every change. False after an error message. */
bool fsd_app_exec_lead(const char *mountpoint);

/* Notes what the command of an `app exec` has replaced, if that process was killed on this machine since the last `app start`.
 * False after an error message. */
bool fsd_app_exec_finish_killed(const char *mountpoint);

#endif
