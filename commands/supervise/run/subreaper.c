#include "supervise/run/subreaper.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include "base/open_files.h"
#include "client/cli.h"

#define EXIT_SIGNAL 128
#define LOOK_NS 100000000L
#define DEATH_MS 2000 /* an orphan may belong to another user, or hang in the kernel */

struct subreaper {
	pid_t child, group; /* each 0 after its end */
	int code;
	uint64_t kill_ms; /* 0: nothing is being stopped */
};

struct sweep {
	pid_t parent, spared_group;
	int signal;
};

int fsd_run_exit_code(int status)
{
	return WIFSIGNALED(status) ? EXIT_SIGNAL + WTERMSIG(status) : WEXITSTATUS(status);
}

static int signal_if_child(const struct fsd_process *process, void *arg)
{
	const struct sweep *s = arg;

	if (process->parent == s->parent && process->group != s->spared_group)
		fsd_process_signal(process, s->signal);
	return 0;
}

/* Signals the children outside the group. Their own children are adopted when they end. */
static void signal_strays(const struct subreaper *k, int signal)
{
	struct sweep s = {.spared_group = k->group, .signal = signal};
	char self[16] = ""; /* /proc may be that of an outer PID namespace */

	if (readlink("/proc/self", self, sizeof(self) - 1) <= 0)
		return;
	s.parent = (pid_t)strtol(self, NULL, 10);
	fsd_process_visit_all(signal_if_child, &s);
}

static void signal_group(struct subreaper *k, int signal)
{
	if (k->group && kill(-k->group, signal) && errno == ESRCH)
		k->group = 0;
}

/* Reaps the children that have ended, and notes the command's code. Returns whether any descendant is left. */
static bool collect(struct subreaper *k)
{
	int status;
	pid_t pid;

	while ((pid = waitpid(-1, &status, WNOHANG)) > 0)
		if (pid == k->child) {
			k->child = 0;
			k->code = fsd_run_exit_code(status);
		}
	return !pid;
}

/* Handles one signal. Returns whether the subreaper continues. */
static bool handle_signal(struct subreaper *k, const sigset_t *all, uint64_t grace_ms)
{
	const struct timespec look = {.tv_nsec = LOOK_NS};
	const int signal = sigtimedwait(all, NULL, k->kill_ms ? &look : NULL);
	const uint64_t now_ms = rlog_clock_ms();
	const bool had_child = k->child;

	if (!collect(k))
		return false;
	if (signal == FSD_SUBREAPER_KILL) {
		if (!k->kill_ms || now_ms < k->kill_ms)
			k->kill_ms = now_ms;
	} else if (!k->kill_ms && (signal == SIGTERM || !k->child)) {
		k->kill_ms = now_ms + grace_ms;
		signal_group(k, SIGTERM);
	} else if (k->child && signal > 0 && signal != SIGCHLD && signal != SIGTERM) {
		kill(k->child, signal);
	}
	if (had_child && !k->child)
		signal_strays(k, SIGTERM);
	if (!k->kill_ms || now_ms < k->kill_ms) {
		signal_group(k, 0); /* the number of an empty group can be reused */
		return true;
	}
	if (k->child)
		kill(k->child, SIGKILL);
	signal_group(k, SIGKILL);
	signal_strays(k, SIGKILL);
	return k->child || now_ms < k->kill_ms + DEATH_MS;
}

void fsd_run_fork_under_subreaper(uint64_t grace_ms)
{
	struct subreaper k = {0};
	sigset_t all;

	prctl(PR_SET_CHILD_SUBREAPER, 1);
	k.child = k.group = fork();
	if (!k.child)
		return;
	if (k.child < 0) {
		fsd_complain("cannot start a process: %s", strerror(errno));
		_exit(FSD_EXIT_FAILED);
	}
	setpgid(k.child, k.child);
	prctl(PR_SET_NAME, "fsd-keeper");
	sigfillset(&all);
	while (handle_signal(&k, &all, grace_ms))
		;
	_exit(k.code);
}
