/* dqlitefs umount MOUNTPOINT: unmount, and wait until the daemon has handed leadership over, has
 * made the data directory clean, and is gone.
 */
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "cli/command.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/health.h"
#include "client/programs.h"
#include "mount/beneath.h"
#include "mount/guard.h"
#include "node/identity.h"
#include "node/paths.h"
#include "scope.h"

#define END_TIMEOUT_MS 60000
#define LOOK_MS 20

/* Waits for the daemon's lock of the data directory. */
static bool gets_unlocked(int lock_fd)
{
	for (int waited_ms = 0; waited_ms < END_TIMEOUT_MS; waited_ms += LOOK_MS) {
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

static int wait_for_end(pid_t pid, int fd, const char *data)
{
	struct pollfd pfd = {.fd = fd, .events = POLLIN};

	if (pid ? poll(&pfd, 1, END_TIMEOUT_MS) == 1 : gets_unlocked(fd))
		return 0;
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
	return !(stops && asks);
}

static void complain_of_users(const char *path)
{
	struct fsd_mountinfo mount;
	char users[1024];

	if (!fsd_mountinfo_at(path, &mount) && fsd_programs_in(mount.id, users, sizeof(users)))
		fsd_complain("%s is in use: stop %s, then try again", path, users);
	else
		fsd_complain(
			"%s is in use, but no program has files open there: first unmount the file "
			"systems inside it; see 'findmnt -R %s'",
			path, path);
}

/* 0, or -errno after a line. */
static int take_away(const char *path)
{
	int rv = umount2(path, UMOUNT_NOFOLLOW) ? -errno : 0;

	if (rv == -EBUSY)
		complain_of_users(path);
	else if (rv)
		fsd_complain("cannot unmount %s: %s", path, strerror(-rv));
	return rv;
}

/* The daemon notices by itself, and ends; nobody says which process it is. */
static int unmount_cut_off(const char *path, const char *data)
{
	const bool removed = fsd_programs_hold(data);

	if (take_away(path))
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
		if (!umount2(path, MNT_DETACH | UMOUNT_NOFOLLOW))
			return 0;
		fsd_complain("cannot unmount %s: %s", path, strerror(errno));
		return FSD_EXIT_FAILED;
	}
	if (fsd_client_is_cut_off(mount->source))
		return unmount_cut_off(path, mount->source);
	if (!may_go(mount->source, forced))
		return FSD_EXIT_FAILED;
	answer = fsd_client_call(mount->source, json_pack("{s:s}", "command", "pid"));
	if (!answer)
		return FSD_EXIT_FAILED;
	json_decref(answer); /* its number is that of the daemon's PID namespace */
	pid = fsd_client_pid(mount->source);
	fd = pid < 0 ? -1 : watch_daemon(pid, mount->source);
	if (fd < 0) {
		fsd_complain("cannot watch the daemon of %s: %s", path, strerror(pid < 0 ? -pid : errno));
		return FSD_EXIT_FAILED;
	}
	return take_away(path) ? FSD_EXIT_FAILED : wait_for_end(pid, fd, mount->source);
}

int fsd_cmd_umount(int argc, char **argv)
{
	char path[PATH_MAX];
	struct fsd_mountinfo mount;
	const char *mountpoint;
	bool unprotects = false, forced = false, is_mounted;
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
	is_mounted = !fsd_path_resolve(mountpoint, path) && !fsd_mountinfo_at(path, &mount) &&
		     !strcmp(mount.fstype, FSD_FSTYPE);
	if (is_mounted || !unprotects) {
		if (fsd_client_find_or(mountpoint, "nothing was unmounted", path, &mount))
			return FSD_EXIT_FAILED;
		rv = unmount(path, &mount, forced);
	}
	return !rv && unprotects ? unprotect(path) : rv;
}
