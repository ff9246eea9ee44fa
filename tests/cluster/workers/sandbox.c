/* A preloaded library that treats files whose name contains ".db" as gVisor does.
 *
 * Locks stay inside the process. A file stays open after its close, and a later open gets the same handle. With SANDBOX=gofer,
 * a second process opens and removes the files, and truncates each through a write-only descriptor of its own.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define DESCRIPTORS 256

struct call {
	enum { OPEN, REMOVE, TRUNCATE } what;
	int flags;
	off_t size;
	char path[1024];
};

static struct {
	char *path; /* NULL: it is not a file of the sandbox */
	bool is_removed;
} files[DESCRIPTORS];
static int calls[2], answers[2];
static pid_t gofer;

static long perform(const struct call *c)
{
	long rc;
	int fd;

	if (c->what == REMOVE)
		return syscall(SYS_unlinkat, AT_FDCWD, c->path, 0) ? -errno : 0;
	fd = (int)syscall(SYS_openat, AT_FDCWD, c->path, c->flags, 0644);
	if (fd < 0 || c->what == OPEN)
		return fd < 0 ? -errno : fd;
	rc = syscall(SYS_ftruncate, fd, c->size) ? -errno : 0;
	syscall(SYS_close, fd);
	return rc;
}

static int serve(void *unused)
{
	struct call c;

	(void)unused;
	prctl(PR_SET_PDEATHSIG, SIGKILL);
	while (read(calls[0], &c, sizeof c) == sizeof c) {
		const long rc = perform(&c);

		if (write(answers[1], &rc, sizeof rc) != sizeof rc)
			break;
	}
	return 0;
}

/* The two processes share their descriptors, which saves passing them. */
__attribute__((constructor)) static void start_gofer(void)
{
	static char stack[1 << 16];
	const char *kind = getenv("SANDBOX");

	if (!kind || strcmp(kind, "gofer") != 0)
		return;
	if (pipe(calls) || pipe(answers))
		abort();
	gofer = clone(serve, stack + sizeof stack, CLONE_FILES | SIGCHLD, NULL);
	if (gofer < 0)
		abort();
}

static int ask(struct call c, const char *path)
{
	long rc;

	snprintf(c.path, sizeof c.path, "%s", path);
	if (!gofer)
		rc = perform(&c);
	else if (write(calls[1], &c, sizeof c) != sizeof c ||
		 read(answers[0], &rc, sizeof rc) != sizeof rc)
		abort();
	if (rc < 0)
		errno = (int)-rc;
	return rc < 0 ? -1 : (int)rc;
}

static bool is_kept(int fd)
{
	return fd >= 0 && fd < DESCRIPTORS && files[fd].path;
}

static int find(const char *path)
{
	for (int fd = 0; fd < DESCRIPTORS; fd++)
		if (is_kept(fd) && !files[fd].is_removed && !strcmp(files[fd].path, path))
			return fd;
	return -1;
}

int open64(const char *file, int oflag, ...)
{
	const struct call c = {.what = OPEN, .flags = gofer ? oflag & ~O_NOFOLLOW : oflag};
	int fd = find(file);

	if (!strstr(file, ".db") || (oflag & O_ACCMODE) != O_RDWR)
		return (int)syscall(SYS_openat, AT_FDCWD, file, oflag, 0644);
	if (fd >= 0 && !access(file, F_OK))
		return fd;
	fd = ask(c, file);
	if (fd >= DESCRIPTORS)
		abort();
	if (fd >= 0)
		files[fd].path = strdup(file);
	return fd;
}

int close(int fd)
{
	return is_kept(fd) ? 0 : (int)syscall(SYS_close, fd);
}

int unlink(const char *name)
{
	const int fd = find(name), rc = ask((struct call){.what = REMOVE}, name);

	if (!rc && fd >= 0)
		files[fd].is_removed = true;
	return rc;
}

int ftruncate64(int fd, off64_t length)
{
	if (!gofer || !is_kept(fd))
		return (int)syscall(SYS_ftruncate, fd, length);
	return ask((struct call){.what = TRUNCATE, .flags = O_WRONLY, .size = length},
		   files[fd].path);
}

int fcntl64(int fd, int cmd, ...)
{
	va_list rest;
	void *argument;

	va_start(rest, cmd);
	argument = va_arg(rest, void *);
	va_end(rest);
	if (!is_kept(fd) || (cmd != F_GETLK && cmd != F_SETLK && cmd != F_SETLKW))
		return (int)syscall(SYS_fcntl, fd, cmd, argument);
	if (cmd == F_GETLK)
		((struct flock *)argument)->l_type = F_UNLCK;
	return 0;
}
