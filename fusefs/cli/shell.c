#include "cli/shell.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

pid_t fsd_shell_start(const char *command, const char *first, const char *second, int output_fd)
{
	const pid_t parent = getpid(), child = fork();
	sigset_t none;

	if (child)
		return child < 0 ? -errno : child;
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	prctl(PR_SET_PDEATHSIG, SIGTERM);
	if (getppid() == parent &&
	    (output_fd == STDOUT_FILENO || dup2(output_fd, STDOUT_FILENO) >= 0))
		execl("/bin/sh", "sh", "-c", command, "sh", first, second, (char *)NULL);
	_exit(127);
}

bool fsd_shell_has_failed(int status, char why[FSD_SHELL_FAILURE_SIZE])
{
	if (WIFEXITED(status))
		snprintf(why, FSD_SHELL_FAILURE_SIZE, "exit code %d", WEXITSTATUS(status));
	else
		snprintf(why, FSD_SHELL_FAILURE_SIZE, "signal %d", WTERMSIG(status));
	return !WIFEXITED(status) || WEXITSTATUS(status);
}
