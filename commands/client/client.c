/* Finds the data directory of a mount in /proc/self/mountinfo, where the mount's source names it,
 * and talks to the control socket there.
 */
#include "client/client.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/time.h>
#include <sys/un.h>
#include <sys/wait.h>
#include "base/identity.h"
#include "base/paths.h"
#include "base/process.h"
#include "base/secret.h"
#include "client/cli.h"
#include "client/layout.h"
#include "client/programs.h"
#include "client/units.h"
#include "daemon/data_disk.h"
#include "mount/beneath.h"
#include "scope.h"
#include "tls.h"

#define LEADER_MS 3000 /* within which a node that has just started hears of one */
#define LOOK_MS 100
#define ANSWER_MS 30000
#define ETOOOLD EPROTONOSUPPORT

bool fsd_client_names_tiebreaker(const char *path, struct fsd_mountinfo *out)
{
	if (!fsd_mountinfo_at(path, out) && !strcmp(out->fstype, FSD_FSTYPE))
		return false;
	*out = (struct fsd_mountinfo){0};
	snprintf(out->mountpoint, sizeof(out->mountpoint), "%s", path);
	return fsd_data_disk_find_tiebreaker(path, out->source);
}

bool fsd_client_seems_tiebreaker(const char *path)
{
	AUTO_CLOSE const int fd = fsd_beneath_open(path);
	char data[PATH_MAX];

	return geteuid() ? !fsd_beneath_read_tiebreaker(fd, data, sizeof(data))
			 : fsd_data_disk_find_tiebreaker(path, data);
}

bool fsd_client_refuses_data_directory(const char *path)
{
	struct fsd_mountinfo mount;

	if (!fsd_data_disk_has_node(path))
		return false;
	fsd_complain("%s is the data directory of a node: give %s instead", path,
		     fsd_mountinfo_of_data(path, &mount) ? "its mount point" : mount.mountpoint);
	return true;
}

/* Finds the dqlitefs mount in which the resolved `path` is a folder or a file. */
static bool find_above(const char *path, struct fsd_mountinfo *out)
{
	char above[PATH_MAX], *slash;

	snprintf(above, sizeof(above), "%s", path);
	for (; (slash = strrchr(above, '/')); *slash = '\0')
		if (!fsd_mountinfo_at(above, out))
			return !strcmp(out->fstype, FSD_FSTYPE) && strcmp(above, path) != 0;
	return false;
}

static void complain_of_none(const char *path, const char *advice)
{
	const pid_t pid = fsd_programs_mounting(path);
	AUTO_FREE char *start = fsd_units_start_command(path), *lost = fsd_units_lost_address(path);
	struct fsd_mountinfo above;

	if (find_above(path, &above))
		fsd_complain(
			"%s is not a dqlitefs mount, but lies inside one: give its mount point, %s",
			path, above.mountpoint);
	else if (lost)
		fsd_complain("%s is not a dqlitefs mount: %s", path, lost);
	else if (pid)
		fsd_complain(
			"%s is not mounted yet: 'dqlitefs mount', pid %d, is starting; it may be waiting for the other nodes of --join",
			path, pid);
	else if (start)
		fsd_complain("%s is not a dqlitefs mount: %s%sto start its node again, run: %s",
			     path, advice ? advice : "", advice ? "; " : "", start);
	else if (advice)
		fsd_complain("%s is not a dqlitefs mount: %s", path, advice);
	else if (fsd_path_is_empty(path))
		fsd_complain("%s is not a dqlitefs mount: to start its node again, run "
			     "'dqlitefs mount %s', or start its service",
			     path, FSD_SHELL_WORD(path));
	else
		fsd_complain("%s is not a dqlitefs mount: 'findmnt -t " FSD_FSTYPE
			     "' lists the mounts",
			     path);
}

static void complain_of_dead_mount(const char *data)
{
	struct fsd_mountinfo mount;
	AUTO_FREE char *start = fsd_mountinfo_of_data(data, &mount)
					? NULL
					: fsd_units_start_command(mount.mountpoint);

	fsd_complain("the daemon of %s has ended, and its mount is dead: 'dqlitefs mount "
		     "MOUNTPOINT' replaces it%s%s",
		     data, start ? "; to start the node as before, run: " : "", start ? start : "");
}

static void limit_wait(int fd, unsigned patience_ms)
{
	const struct timeval patience = {.tv_sec = patience_ms / 1000,
					 .tv_usec = patience_ms % 1000 * 1000L};

	setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &patience, sizeof(patience));
}

static int dial(const char *data)
{
	struct sockaddr_un sa = {.sun_family = AF_UNIX};
	AUTO_CLOSE int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	AUTO_CLOSE int dir_fd = -1;
	char dir[PATH_MAX + 16];

	if (fd < 0)
		return -errno;
	snprintf(dir, sizeof(dir), "%s/%s", data, FSD_STATE_DIR);
	dir_fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	if (dir_fd < 0)
		return -errno;
	snprintf(sa.sun_path, sizeof(sa.sun_path), "/proc/self/fd/%d/%s", dir_fd,
		 FSD_CONTROL_SOCKET);
	limit_wait(fd, ANSWER_MS);
	return connect(fd, (struct sockaddr *)&sa, sizeof(sa)) ? -errno : TAKE_FD(fd);
}

pid_t fsd_client_pid(const char *data)
{
	AUTO_CLOSE const int fd = dial(data);
	struct ucred daemon;
	socklen_t size = sizeof(daemon);

	if (fd < 0)
		return fd;
	return getsockopt(fd, SOL_SOCKET, SO_PEERCRED, &daemon, &size) ? -errno : daemon.pid;
}

/* Refuses, with a line and -EAGAIN, a mount whose daemon a signal has stopped; else 0. A command that touches that mount
 * would hang, and could not even be killed. */
static int refuse_stopped(const struct fsd_mountinfo *mount)
{
	const pid_t pid = fsd_client_pid(mount->source);

	if (pid <= 0 || fsd_process_state(pid) != 'T')
		return 0;
	fsd_complain("the daemon of %s is stopped by a signal: 'kill -CONT %d' resumes it, "
		     "'kill -KILL %d' ends it",
		     FSD_DIRECTORY_NAME(mount->mountpoint), pid, pid);
	return -EAGAIN;
}

int fsd_client_find_or(const char *mountpoint, const char *advice, char *path,
		       struct fsd_mountinfo *out)
{
	/* A dead mount's own directory cannot be asked, but the way to it can. */
	const int rv = fsd_layout_resolve(mountpoint, path);
	AUTO_FREE char *unfinished = NULL;

	if (rv) {
		fsd_complain("cannot use the mount point %s: %s", mountpoint, strerror(-rv));
		return -ENOENT;
	}
	if (!fsd_mountinfo_at(path, out) && !strcmp(out->fstype, FSD_FSTYPE))
		return refuse_stopped(out);
	unfinished = fsd_programs_mounting(path) ? NULL : fsd_units_unfinished_setup(path);
	if (unfinished)
		fsd_complain("%s is not a dqlitefs mount: %s", path, unfinished);
	else if (fsd_client_seems_tiebreaker(path))
		fsd_complain(
			"%s belongs to a tiebreaker, which has no mount: run this command on a "
			"server%s",
			path, geteuid() ? "; only root can query a tiebreaker" : "");
	else if (access(path, F_OK) && errno == ENOENT)
		fsd_complain("no such directory: %s: %s", mountpoint,
			     advice ? advice : "'findmnt -t " FSD_FSTYPE "' lists the mounts");
	else if (!fsd_client_refuses_data_directory(path))
		complain_of_none(path, advice);
	return -ENOENT;
}

int fsd_client_find(const char *mountpoint, char *path, struct fsd_mountinfo *out)
{
	return fsd_client_find_or(mountpoint, NULL, path, out);
}

int fsd_client_hint_at_order(int found, const char *other)
{
	struct fsd_mountinfo mount;
	char path[PATH_MAX];

	if (found == -ENOENT && !fsd_layout_resolve(other, path) &&
	    !fsd_mountinfo_at(path, &mount) && !strcmp(mount.fstype, FSD_FSTYPE))
		fsd_complain("%s is a mount, so first check the order of the arguments", other);
	return found;
}

int fsd_client_find_node(const char *mountpoint, char *path, struct fsd_mountinfo *out)
{
	AUTO_FREE char *unfinished = NULL, *start = NULL;

	if (fsd_layout_resolve(mountpoint, path) || !fsd_client_names_tiebreaker(path, out))
		return fsd_client_find(mountpoint, path, out);
	if (fsd_client_pid(out->source) >= 0)
		return refuse_stopped(out);
	unfinished = fsd_units_unfinished_setup(path);
	start = fsd_units_start_command(path);
	if (unfinished)
		fsd_complain("the tiebreaker of %s does not run: %s", path, unfinished);
	else if (start)
		fsd_complain("the tiebreaker of %s does not run: to start it again, run: %s", path,
			     start);
	else
		fsd_complain("the tiebreaker of %s does not run: start its service, or run "
			     "'dqlitefs mount %s'",
			     path,
			     strcmp(path, out->source) != 0 ? FSD_SHELL_WORD(path) : "MOUNTPOINT");
	return -ENOENT;
}

bool fsd_client_is_cut_off(const char *data)
{
	AUTO_CLOSE const int fd = dial(data);

	return fd == -ENOENT;
}

/* A recv(2) that retries after EINTR, which a socket with a timeout returns after Ctrl-Z and fg. */
static size_t receive_some(void *bytes, size_t room, void *fd)
{
	return (size_t)TEMP_FAILURE_RETRY(recv(*(int *)fd, bytes, room, 0));
}

static bool send_request(int fd, const json_t *request)
{
	char *line = json_dumps(request, JSON_COMPACT);
	const size_t length = line ? strlen(line) + 1 : 0;
	bool is_sent;

	if (!line)
		return false;
	line[length - 1] = '\n';
	is_sent = send(fd, line, length, MSG_NOSIGNAL) == (ssize_t)length;
	free(line);
	return is_sent;
}

/* A partial status may lack the members and the format, but never the conditions. */
static bool is_of_old_daemon(const json_t *status)
{
	if (fsd_at(status, "members"))
		return fsd_number_at(status, "format.reads") < RLOG_FORMAT_OLDEST;
	return status && !fsd_at(status, "conditions") && !fsd_at(status, "error");
}

static void complain_of_old_daemon(const char *data)
{
	fsd_complain(
		"the daemon is older than dqlitefs %s, so this program can only unmount it: stop all nodes with 'dqlitefs umount --force', run 'dqlitefs upgrade finalize --data %s' for each, and start them again",
		FSD_PREVIOUS_VERSION, FSD_SHELL_WORD(data));
}

/* Sends the request on a connection to either socket. Returns the answer, or NULL; errno is EAGAIN after a timeout, and ETOOOLD for
 * the status of a daemon that is too old. */
static json_t *client_exchange(int fd, const json_t *request)
{
	json_t *answer;

	errno = 0;
	if (!send_request(fd, request))
		return NULL;
	answer = json_load_callback(receive_some, &fd, JSON_DISABLE_EOF_CHECK, NULL);
	if (!fsd_says_at(request, "command", "status") || !is_of_old_daemon(answer))
		return answer;
	json_decref(answer);
	errno = ETOOOLD;
	return NULL;
}

int fsd_client_begin(const char *data, json_t *request)
{
	AUTO_CLOSE int fd = dial(data);
	const bool is_sent = fd >= 0 && send_request(fd, request);

	json_decref(request);
	return is_sent || fd < 0 ? TAKE_FD(fd) : -EPIPE;
}

const char *fsd_client_text(const json_t *object, const char *path, char out[FSD_SHOWN_SIZE])
{
	AUTO_FREE char *bytes = fsd_bytes_of(fsd_at(object, path));

	return fsd_shown(bytes ? bytes : "-", out);
}

/* Connects, sends the request, which is consumed, and returns the answer. NULL: `*error` is -errno, or 0 if the daemon hung up. */
static json_t *exchange(const char *data, json_t *request, int *error)
{
	AUTO_CLOSE const int fd = dial(data);
	json_t *answer = fd < 0 ? NULL : client_exchange(fd, request);

	*error = !answer && errno == ETOOOLD ? -ETOOOLD : MIN(fd, 0);
	json_decref(request);
	return answer;
}

bool fsd_client_refuses_old_daemon(const char *data)
{
	json_t *request = fsd_client_brief_status();
	int error;

	json_object_set_new(request, "partial", json_true());
	json_decref(exchange(data, request, &error));
	if (error == -ETOOOLD)
		complain_of_old_daemon(data);
	return error == -ETOOOLD;
}

static struct fsd_query kept;
static pid_t keeper; /* the thread that owns `kept`; a forked child makes connections of its own */

void fsd_client_keep_connection(const char *data)
{
	fsd_query_prepare(&kept, "", ANSWER_MS);
	snprintf(kept.mount.source, sizeof(kept.mount.source), "%s", data);
	kept.uses_control = true;
	keeper = gettid();
}

json_t *fsd_client_ask(const char *data, json_t *request)
{
	int error;

	if (keeper != gettid() || strcmp(data, kept.mount.source) != 0)
		return exchange(data, request, &error);
	json_object_set_new(request, "keep_connection", json_true());
	return fsd_query_ask(&kept, request);
}

int fsd_client_upload(const char *data, json_t *request, const void *bytes, size_t size)
{
	AUTO_CLOSE int fd = dial(data);
	json_auto_t *consent = fd < 0 ? NULL : client_exchange(fd, request);

	json_decref(request);
	if (!consent || json_object_size(consent) ||
	    send(fd, bytes, size, MSG_NOSIGNAL) != (ssize_t)size)
		return -1;
	limit_wait(fd, 0);
	return TAKE_FD(fd);
}

json_t *fsd_client_collect(int connection)
{
	AUTO_CLOSE int fd = connection;

	return fd < 0 ? NULL : json_load_callback(receive_some, &fd, JSON_DISABLE_EOF_CHECK, NULL);
}

json_t *fsd_client_brief_status(void)
{
	return json_pack("{s:s, s:b}", "command", "status", "brief", 1);
}

json_t *fsd_client_role(void)
{
	return json_pack("{s:s, s:b}", "command", "role", "of_node", 1);
}

const char *fsd_client_node(const char *data, char out[FSD_SHOWN_SIZE])
{
	json_auto_t *status = fsd_client_ask(data, fsd_client_brief_status());

	return fsd_client_text(status, "node", out);
}

/* Asks `node` about a file by a "verify". It reads nothing, because the page lies beyond the end. */
static json_t *describe_file(const char *data, const char *node, const char *path)
{
	return fsd_client_ask(data, json_pack("{s:s, s:s, s:o, s:o}", "command", "verify", "to",
					      node, "name", fsd_bytes_json(path), "page",
					      fsd_number_json(UINT32_MAX)));
}

bool fsd_client_is_unreplicated(const char *data, const char *node, const char *path)
{
	json_auto_t *answer = describe_file(data, node, path);

	return fsd_flag_at(answer, "gone");
}

int fsd_client_is_regular(const char *data, const char *node, const char *path)
{
	json_auto_t *answer = describe_file(data, node, path);

	if (!answer || json_object_get(answer, "error"))
		return -ENOTCONN;
	/* A file without committed pages may be a database in its first transaction. */
	return fsd_flag_at(answer, "plain") && fsd_number_at(answer, "pages");
}

json_t *fsd_client_unless_error(json_t *answer)
{
	char *text;

	if (!json_object_get(answer, "error"))
		return answer;
	text = fsd_bytes_of(json_object_get(answer, "error"));
	fsd_complain("%s", text ? text : "the daemon's answer cannot be understood");
	free(text);
	json_decref(answer);
	return NULL;
}

json_t *fsd_client_call(const char *data, json_t *request)
{
	int error;
	json_t *answer = exchange(data, request, &error);

	if (!answer) {
		if (error == -EACCES || error == -EPERM)
			fsd_complain("only root may run this command: run it with sudo");
		else if (error == -ENOENT && !fsd_programs_hold(data))
			fsd_complain(
				"cannot reach the daemon: its data directory %s is not visible from "
				"here; run the command as root in the daemon's container or on its "
				"host, or mount that directory here at the same path",
				data);
		else if (error == -ENOENT)
			fsd_complain(
				"the control socket is missing; unless it returns within ten seconds, the data "
				"directory %s was removed: "
				"if it is the only node, first copy what can still be read out of the mount; then "
				"'dqlitefs umount' the node, and mount it again, with --join if the cluster has other nodes",
				data);
		else if (error == -ECONNREFUSED)
			complain_of_dead_mount(data);
		else if (error == -ETOOOLD)
			complain_of_old_daemon(data);
		else if (error)
			fsd_complain("the daemon of %s does not answer (%s): see %s/%s/%s", data,
				     strerror(-error), data, FSD_STATE_DIR, FSD_LOG_FILE);
		else
			fsd_complain("the daemon of %s hung up without an answer: see %s/%s/%s",
				     data, data, FSD_STATE_DIR, FSD_LOG_FILE);
	}
	return fsd_client_unless_error(answer);
}

int fsd_client_feed(const char *data)
{
	static const char request[] = "{\"command\":\"feed\"}\n";
	int fd = dial(data);
	char answer[512];
	ssize_t n = 0;

	if (fd < 0)
		return fd;
	if (send(fd, request, sizeof(request) - 1, MSG_NOSIGNAL) == sizeof(request) - 1)
		n = (ssize_t)receive_some(answer, sizeof(answer), &fd);
	if (n == 2) /* what comes behind it is asked for first */
		return fd;
	close(fd);
	return -EIO;
}

json_t *fsd_client_refused_by(const json_t *status)
{
	return fsd_at(status, "network.refused_by");
}

/* How many of these secrets the daemon has too. */
static unsigned count_shared(const json_t *fingerprints, const struct rlog_tls_state *tls)
{
	unsigned count = 0;

	for (unsigned i = 0; i < tls->secret_count; i++) {
		json_auto_t *own = fsd_hex_json(8, tls->fingerprints[i]);
		size_t at = 0;

		while (at < json_array_size(fingerprints) &&
		       !json_equal(json_array_get(fingerprints, at), own))
			at++;
		count += at < json_array_size(fingerprints);
	}
	return count;
}

int fsd_client_check_secrets(const char *mountpoint, const struct rlog_tls_state *tls)
{
	json_auto_t *status = NULL;
	const json_t *fingerprints;
	struct fsd_mountinfo mount;
	char path[PATH_MAX];
	unsigned shared;
	bool has_leader;

	if (!tls->secret_count || tls->has_certificates || fsd_layout_resolve(mountpoint, path) ||
	    fsd_mountinfo_at(path, &mount) || strcmp(mount.fstype, FSD_FSTYPE) != 0)
		return 0;
	status = fsd_client_ask(mount.source, fsd_client_brief_status());
	fingerprints = fsd_at(status, "network.secret_fingerprints");
	if (!json_array_size(fingerprints) ||
	    json_array_size(json_object_get(status, "members")) < 2)
		return 0;
	shared = count_shared(fingerprints, tls);
	has_leader = json_is_object(json_object_get(status, "leader"));
	if (has_leader && !shared)
		fsd_complain("--secret: the running node has another secret, so the other members "
			     "would refuse this one: copy the file from one of them");
	else if (!has_leader && shared == tls->secret_count &&
		 json_array_size(fsd_client_refused_by(status)))
		fsd_complain("--secret: the running node has this secret, and " FSD_REFUSED_ADVICE);
	else
		return 0;
	return -EACCES;
}

bool fsd_client_follows_without_writing(const struct fsd_mountinfo *mount)
{
	json_auto_t *role = fsd_client_ask(mount->source, fsd_client_role());

	return fsd_flag_at(role, "has_leader") && !fsd_flag_at(role, "leads") &&
	       !fsd_flag_at(role, "forwards");
}

const char *fsd_client_why_outdated(const char *data)
{
	json_auto_t *status = fsd_client_ask(data, fsd_client_brief_status());
	const bool removed = fsd_flag_at(status, "removed");

	return removed ? "this node was removed from the cluster, and receives no updates" : NULL;
}

int fsd_client_wants_member(const struct fsd_mountinfo *mount)
{
	const char *why = fsd_client_why_outdated(mount->source);

	if (!why)
		return 0;
	fsd_complain("%s: run the command on a member, or mount this node again with --join", why);
	return -ESTALE;
}

int fsd_client_wants_databases(const struct fsd_mountinfo *mount)
{
	char why[FSD_SHOWN_SIZE] = "";
	bool waits = true;

	for (int waited = 0; waits && waited <= LEADER_MS; waited += LOOK_MS) {
		json_auto_t *status = fsd_client_call(mount->source, fsd_client_brief_status());

		if (!status)
			return -EIO;
		waits = json_is_string(json_object_get(status, "waits")) &&
			!json_is_object(json_object_get(status, "leader"));
		fsd_client_text(status, "waits", why);
		if (waits)
			usleep(LOOK_MS * 1000);
	}
	if (!waits)
		return fsd_client_wants_member(mount);
	fsd_complain("databases cannot be read on this node yet: %s", why);
	return -EAGAIN;
}

/* ---- queries ------------------------------------------------------------------------------------ */

#define CONNECT_MS 10000
#define RETRY_MS 50

/* Changes into the mount, and connects `fd` to its status socket. Returns 0 or a positive errno. */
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

/* Connects `fd` to the mount's status socket from a child process, with a time limit. Returns 0 or -errno. A path into the
 * mount of a frozen daemon blocks for ever, so only the child, which shares the socket, takes that risk. */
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

static int dial_status(struct fsd_query *q)
{
	struct fsd_mountinfo now;
	int fd, rv;

	/* The directory beneath a mount that has gone may belong to anybody. */
	if (fsd_mountinfo_at(q->mount.mountpoint, &now) || strcmp(now.fstype, FSD_FSTYPE) != 0)
		return -ENOTCONN;
	fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
	if (fd < 0)
		return -errno;
	rv = connect_by_child(q->mount.mountpoint, fd);
	if (rv)
		close(fd);
	return rv ? rv : fd;
}

/* Connects if necessary, with a pause after a failure. The pause also keeps a caller that wakes at SIGCHLD from spinning. */
static bool is_connected(struct fsd_query *q)
{
	int rv;

	if (q->fd >= 0 || rlog_clock_ms() < q->retry_ms)
		return q->fd >= 0;
	rv = q->uses_control ? dial(q->mount.source) : dial_status(q);
	q->error = rv < 0 ? rv : 0;
	if (q->error)
		q->retry_ms = rlog_clock_ms() + RETRY_MS;
	else
		q->fd = rv;
	return !q->error;
}

static void complain(const struct fsd_query *q)
{
	const char *mountpoint = FSD_DIRECTORY_NAME(q->mount.mountpoint);

	if (q->error == -EACCES || q->error == -EPERM)
		fsd_complain("you may not read %s, so you may not query its node: run the command "
			     "as a user who may list that directory",
			     mountpoint);
	else if (q->error == -ENOENT)
		fsd_complain(
			"%s has no status socket, as when only a subdirectory is mounted there: use the whole mount, or run the command as root where the data directory %s is visible",
			mountpoint, q->mount.source);
	else if (q->error == -ETOOOLD)
		complain_of_old_daemon(q->mount.source);
	else if (q->error == -ECONNREFUSED || fsd_path_error_is_dead(-q->error))
		fsd_complain("the daemon of %s has ended: mount it again, and restart containers "
			     "that have the previous mount",
			     mountpoint);
	else if (q->error == -ETIMEDOUT && !q->uses_control)
		fsd_complain("the daemon of %s does not answer (%s): see the daemon log; "
			     "'dqlitefs status' as root tells whether its disk hangs",
			     mountpoint, strerror(-q->error));
	else
		fsd_complain("the daemon of %s does not answer (%s): see the daemon log",
			     mountpoint, strerror(-q->error));
}

/* May the caller use the control socket? Also true if the data directory was removed beneath the daemon. */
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

	*q = (struct fsd_query){.fd = -1, .overdue_fd = -1, .patience_ms = ANSWER_MS};
	rv = fsd_client_find_node(mountpoint, path, &q->mount);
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

/* Is `path` a subdirectory of a dqlitefs mount? Then it will never be a mount itself. */
static bool lies_in_mount(const char *path)
{
	struct fsd_mountinfo mount;
	char above[PATH_MAX];

	snprintf(above, sizeof(above), "%s", path);
	for (char *slash; (slash = strrchr(above, '/')) && slash != above;) {
		*slash = '\0';
		if (!fsd_mountinfo_at(above, &mount))
			return !strcmp(mount.fstype, FSD_FSTYPE);
	}
	return false;
}

int fsd_query_open_or_wait(struct fsd_query *q, const char *mountpoint)
{
	struct stat st;

	*q = (struct fsd_query){.fd = -1, .overdue_fd = -1, .patience_ms = ANSWER_MS};
	if (fsd_layout_resolve(mountpoint, q->mount.mountpoint))
		return fsd_query_open(q, mountpoint);
	if (fsd_query_is_mounted(q)) {
		const pid_t pid = fsd_client_pid(q->mount.source);

		return pid > 0 && fsd_process_state(pid) == 'T' ? 0 : fsd_query_open(q, mountpoint);
	}
	if (lies_in_mount(q->mount.mountpoint) || stat(q->mount.mountpoint, &st) ||
	    !S_ISDIR(st.st_mode))
		return fsd_query_open(q, mountpoint);
	return 0;
}

bool fsd_query_is_mounted(struct fsd_query *q)
{
	struct fsd_mountinfo now;

	q->is_unmounted =
		fsd_mountinfo_at(q->mount.mountpoint, &now) || strcmp(now.fstype, FSD_FSTYPE) != 0;
	q->is_tiebreaker = q->is_unmounted && fsd_client_seems_tiebreaker(q->mount.mountpoint);
	if (!q->is_unmounted && (now.device != q->mount.device || now.id != q->mount.id ||
				 strcmp(now.source, q->mount.source) != 0)) {
		fsd_query_close(q);
		q->mount = now;
		q->uses_control = may_use_control(now.source);
	}
	return !q->is_unmounted;
}

void fsd_query_prepare(struct fsd_query *q, const char *path, unsigned patience_ms)
{
	*q = (struct fsd_query){.fd = -1, .overdue_fd = -1, .patience_ms = patience_ms};
	snprintf(q->mount.mountpoint, sizeof(q->mount.mountpoint), "%s", path);
}

bool fsd_query_finds_node(struct fsd_query *q)
{
	const bool is_found = fsd_query_is_mounted(q) ||
			      fsd_data_disk_find_tiebreaker(q->mount.mountpoint, q->mount.source);

	q->uses_control = true;
	return is_found;
}

const char *fsd_query_why_silent(const struct fsd_query *q)
{
	if (q->is_tiebreaker)
		return "this node is a tiebreaker, which runs no application";
	if (q->is_unmounted)
		return "the node is not mounted";
	if (q->error == -EACCES || q->error == -EPERM)
		return "this user may not read the mount point";
	if (q->error == -ETOOOLD)
		return "the daemon is too old for this program";
	return "the daemon does not answer";
}

void fsd_query_close(struct fsd_query *q)
{
	if (q->fd >= 0)
		close(q->fd);
	if (q->overdue_fd >= 0)
		close(q->overdue_fd);
	q->fd = q->overdue_fd = -1;
}

void fsd_query_set_patience(struct fsd_query *q, unsigned patience_ms)
{
	q->patience_ms = patience_ms;
}

bool fsd_query_is_overdue(const struct fsd_query *q)
{
	return q->overdue_fd >= 0;
}

/* Is the late answer still missing? Until it comes, new connections would fill a paused daemon's backlog, or hang in its mount. */
static bool stays_overdue(struct fsd_query *q)
{
	struct pollfd late = {.fd = q->overdue_fd, .events = POLLIN};

	if (fsd_query_is_overdue(q) && poll(&late, 1, 0) == 1)
		fsd_query_close(q);
	return fsd_query_is_overdue(q);
}

static json_t *query(struct fsd_query *q, const json_t *request)
{
	json_t *answer;

	if (stays_overdue(q) || !is_connected(q))
		return NULL;
	limit_wait(q->fd, q->patience_ms);
	answer = client_exchange(q->fd, request);
	if (!answer && errno == ETOOOLD)
		q->error = -ETOOOLD;
	else if (!answer)
		q->error = errno == EAGAIN ? -ETIMEDOUT : -ECONNRESET;
	if (!answer && q->error == -ETIMEDOUT)
		q->overdue_fd = TAKE_FD(q->fd);
	else if (!answer || (q->uses_control && json_object_del(answer, "kept")))
		fsd_query_close(q);
	return answer;
}

json_t *fsd_query_ask(struct fsd_query *q, json_t *request)
{
	json_t *answer = query(q, request);

	/* The daemon closes idle connections when it has too many, and a new daemon may have replaced it. */
	if (!answer && q->error == -ECONNRESET)
		answer = query(q, request);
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
