/* See child.h. */
#include "base/child.h"

#include <assert.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include "clock.h"
#include "scope.h"
#include "whole.h"

#define LOOK_MS 50
#define DEATH_MS 2000 /* a killed child may hang in the kernel, and is then left behind */

enum { OUTPUT, ERRORS, START_ERROR }; /* the files in `fds`; the last gets a -errno if exec fails */

#define FAIL(c, rv, ...) (snprintf((c)->failure, sizeof((c)->failure), __VA_ARGS__), (rv))

/* In the child: applies the request, and executes the program. Returns an exit code or -errno. */
static int execute(const struct fsd_child *c, int input_fd, pid_t parent)
{
	sigset_t none;
	int rv;

	sigemptyset(&none);
	if (!c->keeps_signal_mask)
		sigprocmask(SIG_SETMASK, &none, NULL);
	if (c->has_own_session)
		setsid();
	if (c->death_signal && !prctl(PR_SET_PDEATHSIG, c->death_signal) && getppid() != parent)
		return -ESRCH;
	if (!c->keeps_input)
		dup2(input_fd, STDIN_FILENO);
	dup2(c->output_fd ? c->output_fd : c->fds[OUTPUT], STDOUT_FILENO);
	dup2(c->errors_fd ? c->errors_fd : c->fds[ERRORS], STDERR_FILENO);
	rv = c->prepare ? c->prepare(c->arg) : 0;
	if (rv || !c->argv)
		return rv;
	execvp(c->program ? c->program : c->argv[0], (char *const *)c->argv);
	return -errno;
}

/* Closes `fd`, and returns a duplicate above the standard streams, which the caller may have closed. -1 on failure. */
static int above_streams(int fd)
{
	AUTO_CLOSE const int low = fd;

	return low < 0 ? -1 : fcntl(low, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
}

int fsd_child_start(struct fsd_child *c)
{
	const pid_t parent = getpid();
	AUTO_CLOSE const int input_fd =
		above_streams(c->input ? memfd_create("input", MFD_CLOEXEC)
				       : open("/dev/null", O_RDONLY | O_CLOEXEC));
	int rv = input_fd < 0 ? -errno : 0;
	struct sigaction action;

	assert(c->timeout_ms && !c->pid);
	c->code = -1;
	c->output = c->errors = "";
	c->deadline_ms = rlog_clock_ms() + c->timeout_ms;
	if (!rv && c->input)
		rv = rlog_write_all(input_fd, c->input, strlen(c->input), 0);
	for (int i = 0; i <= START_ERROR; i++)
		if ((c->fds[i] = above_streams(memfd_create("output", MFD_CLOEXEC))) < 0)
			rv = -errno;
	/* An ignored SIGCHLD discards exit codes. An unconditional reset would discard a pending SIGCHLD. */
	if (!sigaction(SIGCHLD, NULL, &action) && action.sa_handler == SIG_IGN)
		signal(SIGCHLD, SIG_DFL);
	if (!rv && (c->pid = fork()) < 0)
		rv = -errno;
	if (!rv && !c->pid) {
		rv = execute(c, input_fd, parent);
		if (rv < 0) /* without the cause, the exit code still reports a failure */
			(void)rlog_write_all(c->fds[START_ERROR], &rv, sizeof(rv), 0);
		_exit(rv < 0 ? EXIT_FAILURE : rv);
	}
	if (!rv)
		return 0;
	c->pid = 0;
	for (int i = 0; i <= START_ERROR; i++)
		rlog_scope_close(&c->fds[i]);
	return FAIL(c, rv, "could not start: %s", strerror(-rv));
}

static bool has_printed_too_much(const struct fsd_child *c, int stream)
{
	struct stat st;

	return !fstat(c->fds[stream], &st) && st.st_size > FSD_CHILD_OUTPUT_MAX;
}

/* Reads a captured stream into `*text`, and closes its file. Returns 0 or -errno. */
static int read_stream(struct fsd_child *c, int stream, const char **text)
{
	AUTO_CLOSE const int fd = c->fds[stream];
	const off_t size = lseek(fd, 0, SEEK_END);
	char *bytes;
	int rv;

	if (size <= 0)
		return size ? -errno : 0;
	if (size > FSD_CHILD_OUTPUT_MAX)
		return -EFBIG;
	bytes = c->texts[stream] = calloc((size_t)size + 1, 1);
	rv = bytes ? rlog_read_exact(fd, bytes, (size_t)size, 0) : -ENOMEM;
	if (rv)
		return rv;
	for (char *at = bytes; (at += strlen(at)) < bytes + size;)
		*at = '\n';
	*text = bytes;
	return 0;
}

/* Sets the result of a child that has ended with `status`, or was given up because of the error `cause`. */
static int finish(struct fsd_child *c, int status, int cause)
{
	AUTO_CLOSE const int fd = c->fds[START_ERROR];
	const int output_rv = read_stream(c, OUTPUT, &c->output);
	const int errors_rv = read_stream(c, ERRORS, &c->errors);
	int rv;

	c->pid = 0;
	if (!rlog_read_exact(fd, &rv, sizeof(rv), 0))
		return FAIL(c, rv, "could not start: %s", strerror(-rv));
	rv = cause ? cause : output_rv ? output_rv : errors_rv;
	if (rv == -ETIMEDOUT)
		return FAIL(c, rv, "did not end within %g s", (double)c->timeout_ms / 1000);
	if (rv == -EFBIG)
		return FAIL(c, rv, "printed more than %u MiB", FSD_CHILD_OUTPUT_MAX >> 20);
	if (rv)
		return FAIL(c, rv, "was given up: %s", strerror(-rv));
	if (WIFSIGNALED(status))
		return FAIL(c, -EIO, "was killed by signal %d", c->signal = WTERMSIG(status));
	c->code = WEXITSTATUS(status);
	return c->code ? FAIL(c, -EIO, "exited with %d", c->code) : 0;
}

/* Kills the child because of the error `cause`, and sets its result. */
static int give_up(struct fsd_child *c, int cause)
{
	const uint64_t until_ms = rlog_clock_ms() + DEATH_MS;

	kill(c->pid, SIGKILL);
	if (c->has_own_session)
		kill(-c->pid, SIGKILL);
	while (!waitpid(c->pid, NULL, WNOHANG) && rlog_clock_ms() < until_ms)
		usleep(1000);
	return finish(c, 0, cause);
}

int fsd_child_poll(struct fsd_child *c)
{
	int status = 0;
	pid_t ended;

	assert(c->pid > 0);
	ended = waitpid(c->pid, &status, WNOHANG);
	if (ended)
		return finish(c, status, ended < 0 ? -errno : 0);
	if (c->cancel_fd && poll(&(struct pollfd){.fd = c->cancel_fd, .events = POLLIN}, 1, 0) > 0)
		return give_up(c, -ECANCELED);
	if (has_printed_too_much(c, OUTPUT) || has_printed_too_much(c, ERRORS))
		return give_up(c, -EFBIG);
	return rlog_clock_ms() < c->deadline_ms ? -EINPROGRESS : give_up(c, -ETIMEDOUT);
}

int fsd_child_wait(struct fsd_child *c)
{
	AUTO_CLOSE const int pid_fd = (int)syscall(SYS_pidfd_open, c->pid, 0);
	struct pollfd fds[] = {{.fd = pid_fd, .events = POLLIN},
			       {.fd = c->cancel_fd ? c->cancel_fd : -1, .events = POLLIN}};
	int rv;

	while ((rv = fsd_child_poll(c)) == -EINPROGRESS)
		poll(fds, 2, LOOK_MS);
	return rv;
}

int fsd_child_run(struct fsd_child *c)
{
	const int rv = fsd_child_start(c);

	return rv ? rv : fsd_child_wait(c);
}

void fsd_child_free(struct fsd_child *c)
{
	if (c->pid)
		give_up(c, -ECANCELED);
	free(TAKE_POINTER(c->texts[OUTPUT]));
	free(TAKE_POINTER(c->texts[ERRORS]));
}
