/* dqlitefs umount MOUNTPOINT: unmount, and wait until the daemon has handed leadership over, has
 * made the data directory clean, and is gone.
 *
 * The kernel refuses to unmount only while that mount or a propagated copy is busy. A file that is open through another bind
 * mount, as in a container, would keep the daemon running without its mount. So the command first asks the daemon for its open
 * files, and changes nothing while there are any. If `dqlitefs run` has started all users of the mount, the command lets `run`
 * stop them. A load balancer gets its time first (daemon/leaving.h).
 */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "address/address.h"
#include "base/identity.h"
#include "base/paths.h"
#include "cli/command.h"
#include "client/bindings.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "client/layout.h"
#include "client/move.h"
#include "client/programs.h"
#include "client/units.h"
#include "mount/beneath.h"
#include "mount/guard.h"
#include "mount/users.h"
#include "raftlog.h"
#include "scope.h"

#define END_TIMEOUT_MS 60000
#define END_LOOK_MS 3000      /* between questions why the daemon has not ended */
#define RUN_TIMEOUT_MS 300000 /* for `run` to stop the application; a unit may take minutes */
#define CLOSE_TIMEOUT_MS 1000 /* the kernel tells the daemon of a closed file a moment later */
#define USERS_LOOK_MS 100
#define LOOK_MS 20

/* The answer of daemon/leaving.h. NULL if there is none, as from an old daemon, which has to stop for its migration. */
static json_t *ask_to_leave(const char *data, bool leaves)
{
	json_auto_t *answer =
		fsd_client_ask(data, json_pack("{s:s, s:b}", "command", "leave", "on", leaves));

	return json_object_get(answer, "open_files") ? json_incref(answer) : NULL;
}

/* Waits for the daemon's lock of the data directory. */
static bool gets_unlocked(int lock_fd)
{
	for (int waited_ms = 0; waited_ms < END_LOOK_MS; waited_ms += LOOK_MS) {
		if (!flock(lock_fd, LOCK_SH | LOCK_NB))
			return true;
		usleep(LOOK_MS * 1000);
	}
	return false;
}

/* A descriptor of the process, or of its lock file if this PID namespace lacks it (`pid` 0). -1 sets errno. */
static int watch_daemon(pid_t pid, const char *data)
{
	char path[PATH_MAX + 32];

	if (pid)
		return (int)syscall(SYS_pidfd_open, pid, 0);
	snprintf(path, sizeof(path), "%s/" FSD_STATE_DIR "/" FSD_LOCK_FILE, data);
	return open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
}

/* After the unmount. True after a line: the daemon is not about to end, as when a file was opened at the last moment. */
static bool stays(pid_t pid, const char *data)
{
	json_auto_t *answer = ask_to_leave(data, false);
	AUTO_FREE char *own = fsd_bytes_of(json_object_get(answer, "mountpoint"));
	char text[FSD_USERS_SIZE];

	if (own && fsd_client_flag(answer, "mounted")) {
		fsd_complain("unmounted here, but the node still runs: run 'dqlitefs umount %s' in "
			     "the daemon's mount namespace",
			     FSD_SHELL_WORD(own));
		return true;
	}
	if (!fsd_client_number(answer, "open_files"))
		return false;
	fsd_users_explain_daemon(pid, text, sizeof(text));
	fsd_complain("unmounted, but %s", text);
	return true;
}

/* Waits for a moment. `fd` is from watch_daemon(). */
static bool has_ended(pid_t pid, int fd)
{
	struct pollfd pfd = {.fd = fd, .events = POLLIN};

	return pid ? poll(&pfd, 1, END_LOOK_MS) == 1 : gets_unlocked(fd);
}

static int wait_for_end(pid_t pid, int fd, const char *data)
{
	const uint64_t until_ms = rlog_clock_ms() + END_TIMEOUT_MS;

	while (rlog_clock_ms() < until_ms) {
		if (has_ended(pid, fd))
			return 0;
		if (stays(pid, data))
			return FSD_EXIT_FAILED;
	}
	fsd_complain("unmounted, but the daemon has not ended after %d s: see %s/.dqlitefs/log",
		     END_TIMEOUT_MS / 1000, data);
	return FSD_EXIT_FAILED;
}

/* Of the directory that is there when nothing is mounted. */
static int unprotect(const char *path)
{
	int fd = fsd_beneath_open(path), rv = fd;

	if (fd >= 0) {
		rv = fsd_beneath_unprotect(fd);
		fsd_beneath_write_note(fd, "", 0);
		fsd_beneath_write_tiebreaker(fd, "", 0);
		close(fd);
	}
	if (!rv || rv == -ENODATA) /* we have not protected it: it stays as it is */
		return 0;
	fsd_complain("cannot undo the protection of %s: %s", path, strerror(-rv));
	return FSD_EXIT_FAILED;
}

/* Who shuts a machine down, or a cluster, does it with a program: that is not kept from it. */
static bool may_go(const char *data, bool forced)
{
	const bool asks = isatty(STDIN_FILENO) && !forced;
	json_t *status =
		fsd_client_ask(data, json_pack("{s:s, s:b}", "command", "status", "ask", 1));
	const bool stops =
		status && !forced &&
		fsd_leave_stops_others(status, asks ? "start another node first, or use --force"
						    : "unmounting anyway");

	json_decref(status);
	/* A daemon that is too old cannot tell whether the others need it. */
	return !asks || !(stops || fsd_client_refuses_old_daemon(data));
}

/* What keeps the mount in use. */
struct usage {
	struct fsd_users users;
	bool can_leave; /* the daemon knows that request */
	bool has_open_files;
	bool runs_command; /* perhaps one that opens its files for each request */
	bool has_inner_mount;
	bool has_clients; /* a load balancer may still send some */
};

static bool is_working_in(const char *path)
{
	AUTO_FREE char *directory = getcwd(NULL, 0);

	return directory && fsd_layout_covers(path, directory);
}

/* Names a process that waits within a path of the mount, which /proc does not show. False: there is none. */
static bool complain_of_waiter(const char *path, const char *data)
{
	json_auto_t *status = fsd_client_ask(data, fsd_client_brief_status());
	json_t *first = json_array_get(json_object_get(status, "waiting_reads"), 0);
	char name[FSD_SHOWN_SIZE];

	if (first)
		fsd_complain("%s is in use by %s (pid %d), which waits for this node to be fresh: "
			     "stop the processes that 'dqlitefs status' names, then try again",
			     path, fsd_client_text(first, "name", name),
			     (int)fsd_client_number(first, "pid"));
	return first;
}

static void complain_of_usage(const char *path, const char *data, const struct usage *u)
{
	if (is_working_in(path))
		fsd_complain("%s is in use as your working directory: run 'cd /', then try again",
			     path);
	else if (u->has_inner_mount)
		fsd_complain("%s is in use: first unmount the file systems inside it; see "
			     "'findmnt -R %s'",
			     path, path);
	else if (u->users.others.count)
		fsd_complain(
			"%s is in use: stop %s, then try again%s", path, u->users.others.names,
			u->runs_command && u->users.has_container
				? "; if 'dqlitefs run' starts that container, stop 'run' instead"
				: "");
	else if (u->users.supervised.count || u->runs_command)
		fsd_complain(
			"%s is in use by %s: stop the 'dqlitefs run' that started it, then try "
			"again",
			path,
			u->users.supervised.count ? u->users.supervised.names : "an application");
	else if (!complain_of_waiter(path, data))
		fsd_complain("%s is in use by a process that is not visible from here, such as one "
			     "in another container: stop the applications, then try again",
			     path);
}

/* One attempt. 0; -EBUSY, with the reasons in `u`; -errno. */
static int unmount_if_unused(const char *path, const struct fsd_mountinfo *mount, bool leaves,
			     struct usage *u)
{
	json_auto_t *answer = ask_to_leave(mount->source, leaves);
	int rv = -EBUSY;

	u->can_leave = answer;
	u->has_inner_mount = fsd_mountinfo_has_child(mount->id) && !fsd_bindings_cover(path);
	u->runs_command = fsd_client_flag(answer, "runs_command");
	u->has_clients = fsd_client_flag(answer, "has_clients");
	if (!answer)
		fsd_users_find(mount->device, &u->users);
	u->has_open_files =
		answer ? fsd_client_number(answer, "open_files") : u->users.with_files.count;
	if (!u->has_open_files && !u->runs_command && !u->has_clients)
		rv = fsd_bindings_unmount(path);
	if (answer && rv == -EBUSY)
		fsd_users_find(mount->device, &u->users);
	return rv;
}

static bool run_can_free_it(const struct usage *u)
{
	return u->can_leave && !u->has_inner_mount && !u->users.others.count &&
	       (u->users.supervised.count || u->runs_command ||
		(u->has_clients && !u->has_open_files));
}

/* Unmounts as soon as nobody uses the file system. False after a line: the node runs as before. */
static bool take_away(const char *path, const struct fsd_mountinfo *mount)
{
	const uint64_t began_ms = rlog_clock_ms();
	uint64_t until_ms = began_ms + CLOSE_TIMEOUT_MS;
	struct usage usage;
	const char *told = "";
	bool leaves = false;
	int rv;

	while ((rv = unmount_if_unused(path, mount, leaves, &usage)) == -EBUSY) {
		const uint64_t now_ms = rlog_clock_ms();

		if ((run_can_free_it(&usage) || (leaves && usage.has_clients)) &&
		    now_ms < began_ms + RUN_TIMEOUT_MS) {
			const char *next = usage.has_clients ? FSD_AWAITS_BALANCER : FSD_AWAITS_RUN;

			if (!leaves) /* before the message, which says so */
				json_decref(ask_to_leave(mount->source, true));
			if (strcmp(next, told) != 0)
				fsd_complain("%s", next);
			told = next;
			leaves = true;
			until_ms = now_ms + CLOSE_TIMEOUT_MS;
		} else if (now_ms >= until_ms) {
			complain_of_usage(path, mount->source, &usage);
			return false;
		}
		usleep(USERS_LOOK_MS * 1000);
	}
	if (rv)
		fsd_complain("cannot unmount %s: %s", path, strerror(-rv));
	return !rv;
}

static bool stat_parent(const char *path, struct stat *out)
{
	char copy[PATH_MAX];

	snprintf(copy, sizeof(copy), "%s", path);
	return !stat(dirname(copy), out);
}

/* True after a line: `path` is only a bind mount of the node's mount, so unmounting it would not stop the node. A bound parent
 * directory is different: there the unmount can propagate. */
static bool is_bind_mount(const char *path, const struct fsd_mountinfo *mount)
{
	json_auto_t *answer = ask_to_leave(mount->source, false);
	AUTO_FREE char *own = fsd_bytes_of(json_object_get(answer, "mountpoint"));
	struct stat parent, own_parent;
	struct fsd_mountinfo there;

	if (!own || !strcmp(own, path) || fsd_mountinfo_at(own, &there) ||
	    there.device != mount->device)
		return false;
	if (!strcmp(strrchr(own, '/'), strrchr(path, '/')) && stat_parent(path, &parent) &&
	    stat_parent(own, &own_parent) && parent.st_dev == own_parent.st_dev &&
	    parent.st_ino == own_parent.st_ino)
		return false;
	fsd_complain(
		"%s is a bind mount of the node at %s: stop the node with 'dqlitefs umount %s', "
		"or remove only this mount with umount(8)",
		path, own, FSD_SHELL_WORD(own));
	return true;
}

/* True after a line: nothing is mounted at `path`, but open files keep its daemon running. */
static bool lingers(const char *path)
{
	const pid_t pid = fsd_programs_serving(path);
	char why[FSD_USERS_SIZE];

	if (!pid || !fsd_users_explain_daemon(pid, why, sizeof(why)))
		return false;
	fsd_complain("%s is unmounted, but %s", path, why);
	return true;
}

/* The daemon notices by itself, and ends; nobody says which process it is. */
static int unmount_cut_off(const char *path, const struct fsd_mountinfo *mount)
{
	const char *data = mount->source;
	const bool removed = fsd_programs_hold(data);

	if (!take_away(path, mount))
		return FSD_EXIT_FAILED;
	if (removed)
		fprintf(stderr,
			"dqlitefs: unmounted; its daemon ends, but cannot be waited for: the data "
			"directory %s was removed\n",
			data);
	else
		fprintf(stderr,
			"dqlitefs: unmounted here; the daemon may still run, since its data directory "
			"%s is not visible from here\n",
			data);
	return 0;
}

/* Unmount what is there. */
static int unmount(const char *path, const struct fsd_mountinfo *mount, bool forced)
{
	json_t *answer;
	AUTO_CLOSE int fd = -1;
	pid_t pid;

	fsd_guard_stand_in(path);
	if (fsd_path_is_dead(path)) {
		fprintf(stderr, "dqlitefs: the daemon had died; removing the dead mount\n");
		fsd_bindings_detach(path);
		if (!umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW))
			return 0;
		fsd_complain("cannot unmount %s: %s", path, strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (fsd_client_is_cut_off(mount->source))
		return unmount_cut_off(path, mount);
	if (is_bind_mount(path, mount) || !may_go(mount->source, forced))
		return FSD_EXIT_FAILED;
	answer = fsd_client_call(mount->source, json_pack("{s:s}", "command", "pid"));
	if (!answer)
		return FSD_EXIT_FAILED;
	json_decref(answer); /* its number is that of the daemon's PID namespace */
	pid = fsd_client_pid(mount->source);
	fd = pid < 0 ? -1 : watch_daemon(pid, mount->source);
	if (fd < 0) {
		fsd_complain("cannot watch the daemon of %s: %s", path,
			     strerror(pid < 0 ? -pid : errno));
		return FSD_EXIT_FAILED;
	}
	fsd_address_outlast_login();
	return take_away(path, mount) ? wait_for_end(pid, fd, mount->source) : FSD_EXIT_FAILED;
}

/* One that has ended already is no failure, as with a dead mount. */
static int stop_tiebreaker(const char *given, const char *data, bool forced)
{
	const pid_t pid = fsd_client_pid(data);
	const uint64_t until_ms = rlog_clock_ms() + END_TIMEOUT_MS;
	AUTO_CLOSE int fd = -1;
	struct fsd_mountinfo node;
	char path[PATH_MAX];

	if (pid == -ENOENT || pid == -ECONNREFUSED) {
		fsd_complain("the tiebreaker was not running");
		return 0;
	}
	if (fsd_client_find_node(given, path, &node) || !may_go(data, forced))
		return FSD_EXIT_FAILED;
	fd = pid < 0 ? -1 : watch_daemon(pid, data);
	if (fd < 0) {
		fsd_complain("cannot watch the daemon of %s: %s", path,
			     strerror(pid < 0 ? -pid : errno));
		return FSD_EXIT_FAILED;
	}
	/* It may end before it has answered. */
	json_decref(fsd_client_ask(data, json_pack("{s:s}", "command", "stop")));
	while (rlog_clock_ms() < until_ms)
		if (has_ended(pid, fd))
			return 0;
	fsd_complain("the tiebreaker has not ended after %d s: see its log", END_TIMEOUT_MS / 1000);
	return FSD_EXIT_FAILED;
}

/* Silent as the unit's own ExecStop=, which has that variable. */
static void tell_way_back(const char *path)
{
	AUTO_FREE char *start = getenv("SERVICE_RESULT") ? NULL : fsd_units_command("start", path);

	if (start)
		fsd_complain("the node has stopped; to start it again, run: %s", start);
}

int fsd_cmd_umount(int argc, char **argv)
{
	char path[PATH_MAX];
	struct fsd_mountinfo mount;
	const char *mountpoint;
	bool unprotects = false, forced = false, is_resolved, is_mounted;
	int c, rv = 0;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		if (c == '?')
			return FSD_EXIT_USAGE;
		unprotects = unprotects || c == FSD_OPT_UNPROTECT;
		forced = forced || c == FSD_OPT_FORCE;
	}
	mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	if (!mountpoint)
		return FSD_EXIT_USAGE;
	if (geteuid() != 0) {
		fsd_complain("umount needs root: run it with sudo");
		return FSD_EXIT_FAILED;
	}
	/* Without a mount there may still be a protection to undo. */
	is_resolved = !fsd_layout_resolve(mountpoint, path);
	is_mounted =
		is_resolved && !fsd_mountinfo_at(path, &mount) && !strcmp(mount.fstype, FSD_FSTYPE);
	if (is_resolved && !is_mounted && !unprotects && lingers(path))
		return FSD_EXIT_FAILED;
	if (is_resolved && !is_mounted && fsd_client_names_tiebreaker(path, &mount)) {
		rv = stop_tiebreaker(mountpoint, mount.source, forced);
	} else if (is_mounted || !unprotects) {
		if (fsd_client_find_or(mountpoint, "nothing was unmounted", path, &mount))
			return FSD_EXIT_FAILED;
		rv = unmount(path, &mount, forced);
	}
	if (!rv && !unprotects)
		tell_way_back(path);
	return !rv && unprotects ? unprotect(path) : rv;
}
