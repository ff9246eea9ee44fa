/* For LD_PRELOAD: the disk is full at the daemon's first write to .dqlitefs/unsynced. */
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pwrite64(int fd, const void *buf, size_t len, off64_t off)
{
	static _Atomic unsigned calls;
	char name[32], path[PATH_MAX] = "";

	(void)snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
	if (readlink(name, path, sizeof path - 1) < 0 || !strstr(path, "/unsynced") || calls++)
		return syscall(SYS_pwrite64, fd, buf, len, off);
	errno = ENOSPC;
	return -1;
}
