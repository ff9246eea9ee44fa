/* For LD_PRELOAD: the disk refuses two calls in the last step of a snapshot transfer, once each. One returns a directory's
 * local files, before any database is loaded. The other removes "left.db-wal", after all are. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static int refuse(const char *call)
{
	dprintf(STDERR_FILENO, "the quota refuses %s\n", call);
	errno = EDQUOT;
	return -1;
}

int renameat(int from_fd, const char *from, int to_fd, const char *to)
{
	static _Atomic unsigned calls;

	if (strstr(from, ".dqlitefs-") == from && !calls++)
		return refuse("renameat");
	return (int)syscall(SYS_renameat2, from_fd, from, to_fd, to, 0);
}

int unlinkat(int fd, const char *name, int flags)
{
	static _Atomic unsigned calls;

	if (!strcmp(name, "left.db-wal") && !calls++)
		return refuse("unlinkat");
	return (int)syscall(SYS_unlinkat, fd, name, flags);
}
