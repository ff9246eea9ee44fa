/* The supervisor is a subreaper (prctl(2)), so it inherits the daemon when `dqlitefs mount` returns,
 * and the guard when the daemon dies:
 *
 *   mount.dqlitefs --- supervisor --- dqlitefs mount --- daemon --- guard
 *
 * It waits until it has no child left. If the daemon's mount is then still there, the daemon has
 * crashed, and the supervisor mounts again in its place. A daemon that ends in order removes its
 * mount, and so does an operator who wants no restart. The supervisor reports to syslog.
 */
#include "cli/supervisor.h"

#include <errno.h>
#include <fcntl.h>
#include <mntent.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <syslog.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/command.h"
#include "mount/mountinfo.h"
#include "node/identity.h"
#include "node/paths.h"

#define PAUSE_MAX_S 32 /* between attempts that fail; the first pause is one second */

struct supervisor {
	const struct fsd_fstab *line;
	const char *mountpoint;
	char directory[PATH_MAX];   /* where relative paths in the options start */
	struct fsd_mountinfo mount; /* the daemon's */
};

/* Forks a child that ends when its parent does. */
static pid_t fork_dependent(void)
{
	const pid_t parent = getpid(), child = fork();

	if (child < 0)
		fsd_complain("cannot start the daemon: %s", strerror(errno));
	if (!child && (prctl(PR_SET_PDEATHSIG, SIGTERM) || getppid() != parent))
		_exit(FSD_EXIT_FAILED);
	return child;
}

static int exit_code_of(pid_t child)
{
	int status;

	if (child < 0 || waitpid(child, &status, 0) != child || !WIFEXITED(status))
		return FSD_EXIT_FAILED;
	return WEXITSTATUS(status);
}

static int run_mount(struct fsd_fstab line, const char *mountpoint)
{
	if (!fsd_fstab_add(&line, "", "--") || !fsd_fstab_add(&line, "", mountpoint))
		return FSD_EXIT_USAGE;
	optind = 0;
	return fsd_cmd_mount(line.argc, line.argv);
}

/* A restriction that a remount has added stays. */
static bool add_restrictions(struct fsd_fstab *line, const char *mountpoint)
{
	static const char *const names[] = {"ro", "nosuid", "nodev", "noexec", "nosymfollow"};
	FILE *table = setmntent("/proc/self/mounts", "re");
	bool good = table;

	for (const struct mntent *m; good && (m = getmntent(table));) {
		if (strcmp(m->mnt_dir, mountpoint) != 0 || strcmp(m->mnt_type, FSD_FSTYPE) != 0)
			continue;
		for (size_t i = 0; good && i < sizeof(names) / sizeof(names[0]); i++)
			if (hasmntopt(m, names[i]))
				good = fsd_fstab_add(line, "-o", names[i]);
	}
	if (table)
		endmntent(table);
	return good;
}

/* A restart continues the node that crashed. It never starts an empty one. */
static int run_mount_again(const struct supervisor *s)
{
	struct fsd_fstab line = *s->line;
	char node[PATH_MAX + 32];

	snprintf(node, sizeof(node), "%s/%s/%s", s->mount.source, FSD_STATE_DIR, FSD_NODE_FILE);
	if (access(node, F_OK)) {
		fsd_complain("%s: %s: restore the data directory, or unmount %s", node,
			     strerror(errno), s->mountpoint);
		return FSD_EXIT_FAILED;
	}
	if (chdir(s->directory))
		fsd_complain("cannot return to %s: %s", s->directory, strerror(errno));
	if (!fsd_fstab_add(&line, "--data=", s->mount.source) ||
	    !add_restrictions(&line, s->mountpoint))
		return FSD_EXIT_FAILED;
	return run_mount(line, s->mountpoint);
}

/* Until all writers have closed `fd`, which the daemon does once it has mounted. Closes `fd`. */
static void copy_to_syslog(int fd)
{
	FILE *stream = fdopen(fd, "r");
	char text[1024];

	if (!stream) {
		close(fd);
		return;
	}
	while (fgets(text, sizeof(text), stream))
		syslog(LOG_WARNING, "%s", text);
	fclose(stream);
}

static bool mount_again(const struct supervisor *s)
{
	int errors[2];
	pid_t child;

	if (pipe2(errors, O_CLOEXEC))
		return false;
	child = fork_dependent();
	if (!child) {
		dup2(errors[1], STDERR_FILENO);
		close(errors[0]);
		close(errors[1]);
		exit(run_mount_again(s));
	}
	close(errors[1]);
	copy_to_syslog(errors[0]);
	return exit_code_of(child) == 0;
}

/* The device number tells our mount from a later one at the same place. */
static bool has_dead_mount(const struct supervisor *s)
{
	struct fsd_mountinfo now;

	return !fsd_mountinfo_at(s->mountpoint, &now) && now.device == s->mount.device &&
	       !strcmp(now.source, s->mount.source) && fsd_path_is_dead(s->mountpoint);
}

/* False: there is no dead mount to replace, or no longer. */
static bool replace_dead_mount(const struct supervisor *s)
{
	char shown[FSD_SHOWN_SIZE];

	if (!has_dead_mount(s))
		return false;
	syslog(LOG_ERR, "the daemon has died; mounting again mountpoint=%s",
	       fsd_shown(s->mountpoint, shown));
	for (unsigned pause_s = 1;; pause_s = pause_s < PAUSE_MAX_S ? 2 * pause_s : pause_s) {
		for (unsigned i = 0; i < pause_s; i++) {
			sleep(1);
			if (!has_dead_mount(s))
				return false;
		}
		if (mount_again(s))
			return true;
	}
}

static void supervise(struct supervisor *s)
{
	openlog("dqlitefs", LOG_PID, LOG_DAEMON);
	do {
		if (fsd_mountinfo_at(s->mountpoint, &s->mount) ||
		    strcmp(s->mount.fstype, FSD_FSTYPE) != 0)
			return;
		while (wait(NULL) > 0 || errno == EINTR)
			;
	} while (replace_dead_mount(s));
}

/* Lets go of the terminal, the caller's pipes and the working directory. */
static void detach(void)
{
	const int null_fd = open("/dev/null", O_RDWR | O_CLOEXEC);

	prctl(PR_SET_PDEATHSIG, 0);
	prctl(PR_SET_NAME, "fsd-supervisor");
	signal(SIGHUP, SIG_IGN); /* meant for the daemon, which has the same command line */
	if (chdir("/"))
		fsd_complain("cannot change to the directory /: %s", strerror(errno));
	for (int fd = STDIN_FILENO; null_fd >= 0 && fd <= STDERR_FILENO; fd++)
		dup2(null_fd, fd);
	if (null_fd > STDERR_FILENO)
		close(null_fd);
}

/* Writes one byte to `ready_fd` once the first mount has succeeded. Returns an exit code. */
static int supervisor_main(struct supervisor *s, int ready_fd)
{
	pid_t child;
	int code;

	setsid();
	prctl(PR_SET_CHILD_SUBREAPER, 1);
	if (!getcwd(s->directory, sizeof(s->directory)))
		snprintf(s->directory, sizeof(s->directory), "/");
	child = fork_dependent();
	if (!child) {
		close(ready_fd);
		exit(run_mount(*s->line, s->mountpoint));
	}
	code = exit_code_of(child);
	if (code)
		return code;
	detach();
	signal(SIGPIPE, SIG_IGN);
	if (write(ready_fd, "", 1) != 1)
		syslog(LOG_WARNING, "mount(8) has ended before the mount was ready");
	close(ready_fd);
	supervise(s);
	return 0;
}

int fsd_supervisor_mount(const struct fsd_fstab *line, const char *mountpoint)
{
	struct supervisor s = {.line = line, .mountpoint = mountpoint};
	int ready[2], code;
	pid_t child;
	char byte;

	if (line->foreground) /* the caller watches the daemon */
		return run_mount(*line, mountpoint);
	if (pipe2(ready, O_CLOEXEC)) {
		fsd_complain("cannot start the daemon: %s", strerror(errno));
		return FSD_EXIT_FAILED;
	}
	signal(SIGCHLD, SIG_DFL); /* if it is ignored, there are no exit codes */
	child = fork_dependent();
	if (!child) {
		close(ready[0]);
		exit(supervisor_main(&s, ready[1]));
	}
	close(ready[1]);
	code = read(ready[0], &byte, 1) == 1 ? 0 : exit_code_of(child);
	close(ready[0]);
	return code;
}
