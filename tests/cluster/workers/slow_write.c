/* A preloaded library that delays each pwrite() to the backing file "large" while the file $SLOW_WHILE exists. */
#define _GNU_SOURCE
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#define DELAY_US 10000

ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
	const char *flag = getenv("SLOW_WHILE");
	char link[32], path[4096] = "";

	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	if (flag && readlink(link, path, sizeof path - 1) > 0 &&
	    !fnmatch("*/data/large", path, 0) && !access(flag, F_OK))
		usleep(DELAY_US);
	return syscall(SYS_pwrite64, fd, buf, n, offset);
}
