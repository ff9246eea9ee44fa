#include "cli/query.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>
#include "cli/client.h"
#include "cli/programs.h"
#include "node/identity.h"
#include "node/paths.h"
#include "node/status_name.h"
#include "raftlog.h"

#define CONNECT_MS 10000
#define ANSWER_S 30
#define RETRY_MS 50

/* ---- connecting ----------------------------------------------------------------------------------- */

/* Returns 0 or a positive errno. */
static int connect_in(const char *mountpoint, int fd)
{
	const struct sockaddr_un address = {.sun_family = AF_UNIX, .sun_path = FSD_STATUS_SOCKET};
	struct stat st;

	if (chdir(mountpoint) || lstat(FSD_STATUS_SOCKET, &st))
		return errno;
	/* A bind mount of a subdirectory can hold an application's file of that name. */
	if (st.st_ino != FSD_STATUS_SOCKET_ID)
		return ENOENT;
	return connect(fd, (const struct sockaddr *)&address, sizeof(address)) ? errno : 0;
}

/* A path into the mount of a frozen daemon blocks without a time limit. A child process therefore connects the socket that
 * it shares with this process, and exits with the errno. Returns 0 or -errno. */
static int connect_by_child(const char *mountpoint, int fd)
{
	struct pollfd exit_watch = {.events = POLLIN};
	int ends[2], status = 0, rv;
	pid_t child;

	if (pipe2(ends, O_CLOEXEC))
		return -errno;
	child = fork();
	if (!child) {
		/* If it hangs, it must not keep the caller's pipes open. */
		for (int standard = 0; standard <= STDERR_FILENO; standard++)
			if (standard != fd && standard != ends[1])
				close(standard);
		_exit(connect_in(mountpoint, fd));
	}
	rv = child < 0 ? -errno : 0;
	close(ends[1]);
	exit_watch.fd = ends[0];
	if (!rv && poll(&exit_watch, 1, CONNECT_MS) != 1) {
		kill(child, SIGKILL);
		waitpid(child, NULL, poll(&exit_watch, 1, RETRY_MS) == 1 ? 0 : WNOHANG);
		rv = -ETIMEDOUT;
	} else if (!rv) {
		waitpid(child, &status, 0);
		rv = WIFEXITED(status) ? -WEXITSTATUS(status) : -EINTR;
	}
	close(ends[0]);
	return rv;
}

static int dial(struct fsd_query *q)
{
	const struct timeval patience = {.tv_sec = ANSWER_S};
	struct fsd_mountinfo now;
	int fd, rv;

	/* The directory beneath a mount that has gone may belong to anybody. */
	if (fsd_mountinfo_at(q->mount.mountpoint, &now) || strcmp(now.fstype, FSD_FSTYPE) != 0)
		return -ENOTCONN;
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return -errno;
	setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience));
	rv = connect_by_child(q->mount.mountpoint, fd);
	if (rv)
		close(fd);
	else
		q->fd = fd;
	return rv;
}

/* The pause also keeps a caller that wakes at SIGCHLD from spinning. */
static bool is_connected(struct fsd_query *q)
{
	if (q->fd >= 0 || rlog_clock_ms() < q->retry_ms)
		return q->fd >= 0;
	q->error = dial(q);
	if (q->error)
		q->retry_ms = rlog_clock_ms() + RETRY_MS;
	return !q->error;
}

static void complain(const struct fsd_query *q)
{
	const char *mountpoint = q->mount.mountpoint;

	if (q->error == -EACCES || q->error == -EPERM)
		fsd_complain("you may not read %s, so you may not query its node: run the command "
			     "as a user who may list that directory",
			     mountpoint);
	else if (q->error == -ENOENT)
		fsd_complain(
			"%s has no status socket: its daemon is of release 0.1.0, or only a "
			"subdirectory is mounted there; use the whole mount, or run the command "
			"as root where the data directory %s is visible",
			mountpoint, q->mount.source);
	else if (q->error == -ECONNREFUSED || fsd_path_error_is_dead(-q->error))
		fsd_complain("the daemon of %s has ended: mount it again, and restart containers "
			     "that have the previous mount",
			     mountpoint);
	else
		fsd_complain("the daemon of %s does not answer (%s): see the daemon log",
			     mountpoint, strerror(-q->error));
}

/* Also true if the data directory was removed beneath the daemon, which client.c explains. */
static bool may_use_control(const char *data)
{
	char path[PATH_MAX + 64];

	snprintf(path, sizeof(path), "%s/%s/%s", data, FSD_STATE_DIR, FSD_CONTROL_SOCKET);
	if (!faccessat(AT_FDCWD, path, W_OK, AT_EACCESS))
		return true;
	return errno == ENOENT && fsd_programs_hold(data);
}

int fsd_query_open(struct fsd_query *q, const char *mountpoint)
{
	char path[PATH_MAX];
	int rv;

	*q = (struct fsd_query){.fd = -1};
	rv = fsd_client_find(mountpoint, path, &q->mount);
	if (rv)
		return rv;
	q->uses_control = may_use_control(q->mount.source);
	if (q->uses_control)
		return 0;
	signal(SIGCHLD, SIG_DFL); /* if the parent ignored it, waitpid() would get no exit code */
	if (is_connected(q) || (q->error != -EACCES && q->error != -EPERM && q->error != -ENOENT))
		return 0;
	complain(q);
	return q->error;
}

void fsd_query_close(struct fsd_query *q)
{
	if (q->fd >= 0)
		close(q->fd);
	q->fd = -1;
}

/* ---- asking --------------------------------------------------------------------------------------- */

static json_t *exchange(struct fsd_query *q, const json_t *request)
{
	json_t *answer;

	if (!is_connected(q))
		return NULL;
	errno = 0;
	answer = fsd_client_exchange(q->fd, request);
	if (!answer) {
		q->error = errno == EAGAIN ? -ETIMEDOUT : -ECONNRESET;
		fsd_query_close(q);
	}
	return answer;
}

json_t *fsd_query_ask(struct fsd_query *q, json_t *request)
{
	json_t *answer;

	if (q->uses_control)
		return fsd_client_ask(q->mount.source, request);
	answer = exchange(q, request);
	/* The daemon closes idle connections when it has too many, and a new daemon may have replaced it. */
	if (!answer && q->error == -ECONNRESET)
		answer = exchange(q, request);
	json_decref(request);
	return answer;
}

json_t *fsd_query_call(struct fsd_query *q, json_t *request)
{
	json_t *answer;

	if (q->uses_control)
		return fsd_client_call(q->mount.source, request);
	answer = fsd_query_ask(q, request);
	if (!answer)
		complain(q);
	return fsd_client_unless_error(answer);
}
