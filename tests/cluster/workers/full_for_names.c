/* For LD_PRELOAD: while the file that FULL names exists, the disk has no space for renames and links in the directory "top".
 * Each byte of that file lets one call pass. If it is a directory, the process is instead killed after a removal there. */
#define _GNU_SOURCE
#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

static bool refuses(const char *from, const char *to)
{
	const char *full = getenv("FULL");
	struct stat st;

	if (!full || (!strstr(from, "top/") && !strstr(to, "top/")) || stat(full, &st) < 0 ||
	    S_ISDIR(st.st_mode))
		return false;
	if (st.st_size)
		return truncate(full, st.st_size - 1) < 0;
	dprintf(STDERR_FILENO, "no space for a name\n");
	errno = ENOSPC;
	return true;
}

int renameat2(int from_fd, const char *from, int to_fd, const char *to, unsigned flags)
{
	return refuses(from, to) ? -1
				 : (int)syscall(SYS_renameat2, from_fd, from, to_fd, to, flags);
}

int renameat(int from_fd, const char *from, int to_fd, const char *to)
{
	return renameat2(from_fd, from, to_fd, to, 0);
}

int unlinkat(int fd, const char *name, int flags)
{
	const int rc = (int)syscall(SYS_unlinkat, fd, name, flags);
	const char *full = getenv("FULL");
	struct stat st;

	if (!rc && full && strstr(name, "top/") && stat(full, &st) == 0 && S_ISDIR(st.st_mode))
		(void)raise(SIGKILL);
	return rc;
}

int linkat(int from_fd, const char *from, int to_fd, const char *to, int flags)
{
	return refuses(from, to) ? -1 : (int)syscall(SYS_linkat, from_fd, from, to_fd, to, flags);
}
