/* For LD_PRELOAD: while the file that FAILS names exists, each sync of the directory .dqlitefs fails, and adds a byte to that file. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int fsync(int fd)
{
	const char *fails = getenv("FAILS");
	char link[32], path[PATH_MAX] = "";
	int out;

	(void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	if (!fails || readlink(link, path, sizeof path - 1) < 0 ||
	    strcmp(basename(path), ".dqlitefs") != 0)
		return (int)syscall(SYS_fsync, fd);
	out = open(fails, O_WRONLY | O_APPEND | O_CLOEXEC);
	if (out < 0)
		return (int)syscall(SYS_fsync, fd);
	if (write(out, "x", 1) != 1)
		abort();
	close(out);
	errno = EIO;
	return -1;
}
