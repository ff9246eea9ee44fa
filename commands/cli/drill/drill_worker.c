/* Lets a tour outlive its command, so that it never leaves the application on a machine that it has not finished checking.
 *
 * The tour runs in a child with its own session. Whatever ends the command, SIGKILL and a closed ssh connection included, only
 * cancels the tour, which then takes the application home. The child blocks the signals, so they interrupt no request.
 *
 * The tour itself ends a login at the floating address, so the command ignores that hang-up: fsd_address_outlast_login().
 */
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include "cli/drill/drill.h"

/* The stop signals that are not ignored. SIGTERM is always among them, because it tells the child of its parent's end. */
static sigset_t stop_signals(void)
{
	static const int others[] = {SIGINT, SIGHUP, SIGQUIT, 0};
	struct sigaction action;
	sigset_t set;

	sigemptyset(&set);
	sigaddset(&set, SIGTERM);
	for (const int *number = others; *number; number++)
		if (!sigaction(*number, NULL, &action) && action.sa_handler != SIG_IGN)
			sigaddset(&set, *number);
	return set;
}

bool fsd_drill_is_cancelled(void)
{
	const sigset_t stops = stop_signals();
	sigset_t pending;

	sigpending(&pending);
	sigandset(&pending, &pending, &stops);
	return !sigisemptyset(&pending);
}

static _Noreturn void work_detached(int (*work)(struct fsd_drill *), struct fsd_drill *d,
				    pid_t parent)
{
	int code;

	setsid();
	signal(SIGPIPE, SIG_IGN);
	prctl(PR_SET_PDEATHSIG, SIGTERM);
	code = getppid() == parent ? work(d) : FSD_EXIT_FAILED;
	_exit(fflush(stdout) && !code ? FSD_EXIT_FAILED : code);
}

/* Waits for the worker, and sends it SIGTERM at the first signal. A second one ends the wait. Returns the first signal, or 0. */
static int await_worker(pid_t worker, const sigset_t *awaited, int *status)
{
	int received = 0;

	while (!waitpid(worker, status, WNOHANG)) {
		const int number = sigwaitinfo(awaited, NULL);

		if (number < 0 || number == SIGCHLD)
			continue;
		if (received)
			break;
		received = number;
		kill(worker, SIGTERM);
		fsd_complain("interrupted: the application returns to where the tour began");
	}
	return received;
}

int fsd_drill_in_worker(int (*work)(struct fsd_drill *), struct fsd_drill *d)
{
	const pid_t parent = getpid();
	sigset_t awaited = stop_signals();
	int status = 0, received;
	pid_t worker;

	signal(SIGCHLD, SIG_DFL);
	sigaddset(&awaited, SIGCHLD);
	sigprocmask(SIG_BLOCK, &awaited, NULL);
	worker = fork();
	if (!worker)
		work_detached(work, d, parent);
	if (worker < 0) {
		fsd_complain("no tour, and nothing was changed: cannot start a process (%s)",
			     strerror(errno));
		return FSD_EXIT_FAILED;
	}
	received = await_worker(worker, &awaited, &status);
	sigprocmask(SIG_UNBLOCK, &awaited, NULL);
	if (received)
		raise(received);
	if (WIFSIGNALED(status))
		fsd_complain(
			"the tour was killed: 'dqlitefs status' shows where the application runs");
	return WIFEXITED(status) && !received ? WEXITSTATUS(status) : FSD_EXIT_FAILED;
}
