/* A preloaded library that makes pread() of a -wal fail with EIO at the offset $FAILING_OFFSET. */
#define _GNU_SOURCE
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread64(int fd, void *buf, size_t nbytes, off64_t offset)
{
	const char *failing = getenv("FAILING_OFFSET");
	char link[32], path[4096] = "";

	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	if (failing && offset == strtol(failing, NULL, 10) &&
	    readlink(link, path, sizeof path - 1) > 0 &&
	    (strstr(path, ".db-wal") || strstr(path, "/.dqlitefs/wal-"))) {
		errno = EIO;
		return -1;
	}
	return syscall(SYS_pread64, fd, buf, nbytes, offset);
}
