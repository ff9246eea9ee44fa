/* `dqlitefs app exec --all`: runs one command on every server, within one maintenance. [main thread] */
#ifndef COMMANDS_CLI_APP_EXEC_ALL_H
#define COMMANDS_CLI_APP_EXEC_ALL_H

/* As fsd_app_exec(), here and then on each other server, up to the first failure, whose code it returns. Different versions at the
 * end are a failure too. Prints each server's result and version on stderr. Changes nothing unless it reaches all servers. */
int fsd_app_exec_all(const char *mountpoint, char *const *command, bool *resumes);

/* Another server's side of that: fsd_app_exec() in `directory`. If this machine lacks it, the command runs in an empty one, where
 * a relative path can harm nothing. */
int fsd_app_exec_turn(const char *mountpoint, char *const *command, const char *directory,
		      bool *resumes);

#endif
