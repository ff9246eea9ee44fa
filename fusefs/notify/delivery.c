/* See delivery.h. Standard input is a file in memory, so a command that does not read it blocks nobody. */
#include "notify/delivery.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include "client/cli.h"
#include "node/json.h"
#include "scope.h"

#define LOOK_MS 20
#define EXIT_NOT_RUN 126
#define EXIT_NOT_FOUND 127

static _Noreturn void become_command(const char *command, const json_t *message)
{
	const char *json = json_dumps(message, JSON_COMPACT);
	const int fd = memfd_create("message", 0);
	sigset_t none;

	setsid();
	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	signal(SIGPIPE, SIG_DFL);
	if (json && fd >= 0 && dprintf(fd, "%s", fsd_string_at(message, "text")) > 0 &&
	    !lseek(fd, 0, SEEK_SET) && dup2(fd, STDIN_FILENO) >= 0 &&
	    !setenv("DQLITEFS_SUBJECT", fsd_string_at(message, "subject"), 1) &&
	    !setenv("DQLITEFS_VERDICT", fsd_string_at(message, "verdict"), 1) &&
	    !setenv("DQLITEFS_JSON", json, 1))
		execl("/bin/sh", "sh", "-c", command, (char *)NULL);
	fsd_complain("cannot run the command: %s", strerror(errno));
	_exit(EXIT_NOT_RUN);
}

/* Waits for the command. After the timeout, kills it and returns false: it may hang on a dead disk, so a later call collects it. */
static bool await_end(pid_t pid, uint64_t timeout_ms, int *status)
{
	const uint64_t until_ms = rlog_clock_ms() + timeout_ms;

	while (waitpid(-1, status, WNOHANG) != pid) {
		if (rlog_clock_ms() >= until_ms) {
			kill(-pid, SIGKILL);
			return false;
		}
		usleep(LOOK_MS * 1000);
	}
	return true;
}

bool fsd_notify_deliver(const char *command, const json_t *message, uint64_t timeout_ms,
			char error[FSD_NOTIFY_ERROR_SIZE])
{
	int status = 0;
	pid_t pid;

	signal(SIGCHLD, SIG_DFL); /* if the parent ignored it, waitpid() would get no exit code */
	pid = fork();
	if (!pid)
		become_command(command, message);
	error[0] = '\0';
	if (pid < 0)
		snprintf(error, FSD_NOTIFY_ERROR_SIZE, "could not start: %s", strerror(errno));
	else if (!await_end(pid, timeout_ms, &status))
		snprintf(error, FSD_NOTIFY_ERROR_SIZE, "did not end within %g s",
			 (double)timeout_ms / 1000);
	else if (WIFSIGNALED(status))
		snprintf(error, FSD_NOTIFY_ERROR_SIZE, "was killed by signal %d", WTERMSIG(status));
	else if (WEXITSTATUS(status))
		snprintf(error, FSD_NOTIFY_ERROR_SIZE, "exited with %d%s", WEXITSTATUS(status),
			 WEXITSTATUS(status) == EXIT_NOT_FOUND ? " (command not found)" : "");
	return !error[0];
}
