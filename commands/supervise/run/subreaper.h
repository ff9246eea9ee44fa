/* The parent of a service's command, or of a health check. It ends all processes that the command has started, also those
 * that have left its process group, and also when `run` is killed.
 *
 * `run` cannot do that itself: as process 1 of a container, it also adopts unrelated processes, such as the daemon.
 */
#ifndef COMMANDS_SUPERVISE_RUN_SUBREAPER_H
#define COMMANDS_SUPERVISE_RUN_SUBREAPER_H

#include <signal.h>
#include <stdint.h>

#define FSD_SUBREAPER_KILL SIGALRM

/* Forks, and returns in the child. The caller has all signals blocked, and becomes the subreaper.
 *
 * SIGTERM or the child's exit stops all descendants, after `grace_ms` with SIGKILL. FSD_SUBREAPER_KILL kills them at once. Other
 * signals are passed on to the child. The subreaper exits with the child's code, or with 1 if it cannot fork. */
void fsd_run_fork_under_subreaper(uint64_t grace_ms);

/* The exit code that a shell gives for this status of waitpid(). */
int fsd_run_exit_code(int status);

#endif
