/* dqlitefs-init UID GID COMMAND...: runs a command as process 1 of a nested PID namespace, for the Helm chart's app.init.
 *
 * Inits such as s6-overlay refuse to run with another process ID. The pod's shared namespace contains the nested one, so the daemon
 * still sees the application. The command runs as the given user, and without CAP_SYS_ADMIN.
 *
 *   dqlitefs-init --- keeper (process 1) --- command (process 1 of a namespace inside the keeper's)
 *
 * Signals travel down, and the exit code up. SIGKILL reaches the keeper as its parent-death signal, and the kernel then kills all
 * below it. The command itself would lose that signal when it changes its user.
 */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <err.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/capability.h>
#include <mntent.h>
#include <poll.h>
#include <sched.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#define EXIT_USAGE 2
#define EXIT_NOT_FOUND 127
#define EXIT_SIGNAL 128
#define MASKS_MAX 256

static _Noreturn void relay(pid_t child, const sigset_t *blocked)
{
	int status;

	for (;;) {
		const int number = sigwaitinfo(blocked, NULL);

		if (number > 0 && number != SIGCHLD)
			kill(child, number);
		/* As process 1 of a container, it also inherits orphans. */
		for (pid_t ended; (ended = waitpid(-1, &status, WNOHANG)) > 0;)
			if (ended == child)
				exit(WIFSIGNALED(status) ? EXIT_SIGNAL + WTERMSIG(status)
							 : WEXITSTATUS(status));
	}
}

/* Returns only in a child that is process 1 of a new namespace. */
static void descend(const sigset_t *blocked)
{
	struct pollfd parent = {.fd = (int)syscall(SYS_pidfd_open, getpid(), 0), .events = POLLIN};
	pid_t child;

	if (parent.fd < 0 || unshare(CLONE_NEWPID))
		err(EXIT_FAILURE, "cannot create a PID namespace, which needs CAP_SYS_ADMIN");
	child = fork();
	if (child < 0)
		err(EXIT_FAILURE, "cannot start a process");
	if (child)
		relay(child, blocked);
	/* Without a session of its own, it would get a signal to the parent's group twice. */
	if (prctl(PR_SET_PDEATHSIG, SIGKILL) || setsid() < 0 || poll(&parent, 1, 0))
		errx(EXIT_FAILURE, "the parent process has ended");
	close(parent.fd);
}

/* Mounts this namespace's /proc. The container runtime has hidden parts of the previous one, or made them read-only. They stay so. */
static void mount_proc(void)
{
	static struct {
		char *path;
		int fd;
	} masks[MASKS_MAX];
	size_t count = 0;
	FILE *table;

	if (unshare(CLONE_NEWNS) || mount(NULL, "/proc", NULL, MS_REC | MS_SLAVE, NULL))
		err(EXIT_FAILURE, "cannot change mounts, which AppArmor or SELinux may forbid");
	table = setmntent("/proc/self/mounts", "re");
	if (!table)
		err(EXIT_FAILURE, "cannot read /proc/self/mounts");
	for (const struct mntent *m; (m = getmntent(table));) {
		if (strncmp(m->mnt_dir, "/proc/", strlen("/proc/")) != 0)
			continue;
		if (count == MASKS_MAX)
			errx(EXIT_FAILURE, "more than %d mounts lie below /proc", MASKS_MAX);
		masks[count].path = strdup(m->mnt_dir);
		masks[count++].fd =
			open_tree(AT_FDCWD, m->mnt_dir,
				  OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_NO_AUTOMOUNT);
	}
	endmntent(table);
	if (mount("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, NULL))
		err(EXIT_FAILURE, "cannot mount /proc");
	for (size_t i = 0; i < count; i++)
		if (move_mount(masks[i].fd, "", AT_FDCWD, masks[i].path, MOVE_MOUNT_F_EMPTY_PATH))
			err(EXIT_FAILURE, "cannot keep the mount %s", masks[i].path);
}

/* As a container runtime does, so that the user can open /dev/stdout. */
static void give_pipes_to(uid_t user)
{
	struct stat st;

	for (int fd = STDOUT_FILENO; fd <= STDERR_FILENO; fd++)
		if (!fstat(fd, &st) && S_ISFIFO(st.st_mode) && fchown(fd, user, (gid_t)-1))
			warn("cannot give descriptor %d to the user", fd);
}

/* At exec, root gets the capabilities of the bounding set and the inheritable set. */
static void drop_privileges(uid_t user, gid_t group)
{
	struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
	struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3] = {0};

	if (prctl(PR_CAPBSET_DROP, CAP_SYS_ADMIN) || syscall(SYS_capget, &header, sets))
		err(EXIT_FAILURE, "cannot drop CAP_SYS_ADMIN, which needs CAP_SETPCAP");
	sets[0].inheritable = sets[1].inheritable = 0;
	if (syscall(SYS_capset, &header, sets) || setgroups(1, &group) || setgid(group) ||
	    setuid(user))
		err(EXIT_FAILURE, "cannot become %u:%u", user, group);
}

static unsigned parse_id(const char *text)
{
	char *end;
	const unsigned long id = strtoul(text, &end, 10);

	if (end == text || *end || id > INT32_MAX)
		errx(EXIT_USAGE, "'%s' is no numeric user or group ID", text);
	return (unsigned)id;
}

int main(int argc, char **argv)
{
	sigset_t all, before;
	unsigned user, group;

	if (argc < 4)
		errx(EXIT_USAGE, "usage: dqlitefs-init UID GID COMMAND...");
	user = parse_id(argv[1]);
	group = parse_id(argv[2]);
	signal(SIGCHLD, SIG_DFL);
	sigfillset(&all);
	sigprocmask(SIG_BLOCK, &all, &before);
	descend(&all);
	descend(&all);
	mount_proc();
	give_pipes_to(user);
	drop_privileges(user, group);
	sigprocmask(SIG_SETMASK, &before, NULL);
	execvp(argv[3], argv + 3);
	err(EXIT_NOT_FOUND, "cannot run %s", argv[3]);
}
