/* `run` is often a container's main process. It then gets the stop signal of the application's image, and inherits orphans. */
#include "supervise/run/process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>
#include "base/paths.h"
#include "base/systemd.h"
#include "client/cli.h"
#include "raftlog.h"
#include "scope.h"
#include "supervise/run/subreaper.h"

#define EXIT_NOT_FOUND 127

bool fsd_run_prepare(struct fsd_run_processes *p, const char *mountpoint)
{
	/* Among them those of nginx, Apache, HAProxy and systemd. */
	const int of_images[] = {SIGQUIT, SIGWINCH, SIGUSR1, SIGUSR2, SIGPWR, SIGRTMIN + 3};
	struct sigaction inherited;

	signal(SIGCHLD, SIG_DFL); /* if the parent ignored it, waitpid() would get no exit code */
	prctl(PR_SET_CHILD_SUBREAPER, 1); /* a zombie that nobody collects would delay each stop */
	sigemptyset(&p->signals);
	sigaddset(&p->signals, SIGCHLD);
	sigaddset(&p->signals, SIGTERM);
	sigaddset(&p->signals, SIGINT);
	sigaddset(&p->signals, SIGHUP);
	for (size_t i = 0; i < sizeof(of_images) / sizeof(of_images[0]); i++)
		if (!sigaction(of_images[i], NULL, &inherited) && inherited.sa_handler != SIG_IGN)
			sigaddset(&p->signals, of_images[i]);
	sigprocmask(SIG_BLOCK, &p->signals, NULL);
	p->signal_fd = signalfd(-1, &p->signals, SFD_CLOEXEC);
	if (!mountpoint || !getcwd(p->directory, sizeof(p->directory)) ||
	    !fsd_path_within(p->directory, mountpoint))
		p->directory[0] = '\0';
	return !p->directory[0] || !chdir("/");
}

static _Noreturn void execute(const struct fsd_run_processes *p, char *const *argv, bool is_check)
{
	const int null_fd = is_check ? open("/dev/null", O_RDWR | O_CLOEXEC) : -1;
	sigset_t none;

	sigemptyset(&none);
	sigprocmask(SIG_SETMASK, &none, NULL);
	setpgid(0, 0);
	prctl(PR_SET_PDEATHSIG, p->has_subreapers ? SIGKILL : SIGTERM);
	if (is_check) /* systemctl and Podman would report to the unit of `run` */
		unsetenv("NOTIFY_SOCKET");
	if (null_fd >= 0) {
		dup2(null_fd, STDIN_FILENO);
		dup2(null_fd, STDOUT_FILENO);
		if (p->mutes_check)
			dup2(null_fd, STDERR_FILENO);
	}
	/* The working directory may lie in a previous mount. */
	if (p->directory[0] && chdir(p->directory))
		fsd_complain("cannot change to %s: %s", p->directory, strerror(errno));
	execvp(argv[0], argv);
	fsd_complain("cannot run %s: %s", argv[0], strerror(errno));
	_exit(EXIT_NOT_FOUND);
}

/* Forks a child with its own process group and all signals blocked. Returns as fork(2), after an error message if that
 * fails. */
static pid_t fork_child(struct fsd_run_child *child)
{
	const pid_t parent = getpid();
	sigset_t all, before;
	pid_t pid;

	sigfillset(&all);
	sigprocmask(SIG_BLOCK, &all, &before);
	pid = fork();
	if (!pid) {
		setpgid(0, 0);
		prctl(PR_SET_PDEATHSIG, SIGTERM);
		if (getppid() != parent)
			_exit(FSD_EXIT_FAILED);
		return 0;
	}
	sigprocmask(SIG_SETMASK, &before, NULL);
	if (pid < 0) {
		fsd_complain("cannot start a process: %s", strerror(errno));
		return -1;
	}
	setpgid(pid, pid); /* a signal for the group may come before the child has run */
	*child = (struct fsd_run_child){.pid = pid, .group = pid};
	return pid;
}

bool fsd_run_spawn(struct fsd_run_processes *p, struct fsd_run_child *child, char *const *argv)
{
	const bool is_check = child == &p->check;
	const pid_t pid = fork_child(child);

	if (!pid && p->has_subreapers)
		fsd_run_fork_under_subreaper(is_check ? 0 : p->grace_ms);
	if (!pid)
		execute(p, argv, is_check);
	if (pid > 0 && !is_check)
		p->may_stop_until_ms = 0;
	return pid > 0;
}

pid_t fsd_run_fork(struct fsd_run_child *child)
{
	const pid_t pid = fork_child(child);

	if (!pid) {
		closefrom(STDERR_FILENO + 1);
		prctl(PR_SET_NAME, "fsd-proxy");
	}
	return pid;
}

static bool has_terminal(void)
{
	AUTO_CLOSE const int fd = open("/dev/tty", O_RDONLY | O_NONBLOCK | O_CLOEXEC);

	return fd >= 0 || isatty(STDIN_FILENO) || isatty(STDOUT_FILENO) || isatty(STDERR_FILENO);
}

/* Is the signal a terminal's change of size? The kernel reports that, and programs such as sudo relay it. A container runtime
 * signals from outside the PID namespace, so it has no pid here. */
static bool is_resize(const siginfo_t *info)
{
	return info->si_signo == SIGWINCH &&
	       (info->si_code == SI_KERNEL || (info->si_pid && has_terminal()));
}

/* Should the command decide what this signal means? SIGUSR1 stops HAProxy, but makes nginx reopen its logs. Not in a pod with a
 * shared PID namespace: Kubernetes signals only to stop. `docker kill` sends any signal, but to process 1. */
static bool is_ambiguous(const struct fsd_run_processes *p, const siginfo_t *info)
{
	if (!info->si_pid && getpid() != 1)
		return false;
	return info->si_signo == SIGUSR1 || info->si_signo == SIGUSR2 ||
	       (info->si_signo == SIGWINCH && p->command.pid);
}

static void take_signal(struct fsd_run_processes *p, const siginfo_t *info)
{
	const int signal = info->si_signo;

	if (signal != SIGHUP && !is_ambiguous(p, info)) {
		if (!p->stop_signal)
			p->stop_signal = signal == SIGINT ? SIGTERM : signal;
	} else if (p->command.pid) {
		kill(p->command.pid, signal);
		if (signal != SIGHUP)
			p->may_stop_until_ms = rlog_clock_ms() + p->grace_ms;
	}
}

static void collect(struct fsd_run_processes *p)
{
	int status;

	for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
		struct fsd_run_child *child = pid == p->check.pid     ? &p->check
					      : pid == p->sweep.pid   ? &p->sweep
					      : pid == p->proof.pid   ? &p->proof
					      : pid == p->request.pid ? &p->request
					      : pid == p->claim.pid   ? &p->claim
								      : &p->command;

		if (pid != child->pid)
			continue;
		child->pid = 0;
		child->code = fsd_run_exit_code(status);
	}
}

void fsd_run_wait(struct fsd_run_processes *p, uint64_t wait_ms)
{
	const struct timespec patience = {
		.tv_nsec =
			(wait_ms < FSD_RUN_LOOK_MS ? (long)wait_ms : FSD_RUN_LOOK_MS) * 1000000L};
	siginfo_t info;
	const int signal = sigtimedwait(&p->signals, &info, &patience);

	if (signal > 0 && signal != SIGCHLD && !is_resize(&info))
		take_signal(p, &info);
	collect(p);
	fsd_systemd_reset_watchdog();
}

void fsd_run_sleep(struct fsd_run_processes *p, uint64_t wait_ms, int fd)
{
	struct pollfd fds[] = {{.fd = p->signal_fd, .events = POLLIN},
			       {.fd = fd, .events = POLLIN}};
	const bool has_slept = p->signal_fd >= 0 && poll(fds, 2, (int)wait_ms) >= 0;

	fsd_run_wait(p, has_slept ? 0 : wait_ms);
}

void fsd_run_kill_check(struct fsd_run_processes *p)
{
	if (p->check.pid)
		kill(p->check.pid, FSD_SUBREAPER_KILL);
	p->check = (struct fsd_run_child){0};
}

int fsd_run_stop(struct fsd_run_processes *p, bool (*ends_grace)(void *arg), void *arg)
{
	uint64_t until_ms = rlog_clock_ms() + p->grace_ms;
	const int fatal = p->has_subreapers ? FSD_SUBREAPER_KILL : SIGKILL;
	const pid_t pid = p->command.pid, group = p->command.group;
	const bool is_of_image = pid && p->stop_signal && p->stop_signal != SIGTERM;

	fsd_run_kill_check(p);
	if (!group)
		return 0;
	/* An image's stop signal goes to the command alone, as from a container runtime: to a worker it may mean something
	 * else. */
	if (is_of_image)
		kill(pid, p->stop_signal);
	else
		kill(-group, SIGTERM);
	while (p->command.pid) {
		if (rlog_clock_ms() < until_ms && ends_grace(arg))
			until_ms = 0;
		if (rlog_clock_ms() >= until_ms) {
			kill(-group, fatal);
			kill(pid, fatal); /* it may have left its group */
		}
		fsd_run_wait(p, FSD_RUN_LOOK_MS);
	}
	if (is_of_image)
		kill(-group, SIGTERM);
	/* Processes that outlive the command would keep their handles, and write beside the next instance on this node. */
	while (!kill(-group, 0)) {
		if (rlog_clock_ms() >= until_ms) {
			kill(-group, SIGKILL);
			break;
		}
		fsd_run_wait(p, FSD_RUN_LOOK_MS);
	}
	p->command.group = 0;
	return pid ? p->command.code : 0;
}
