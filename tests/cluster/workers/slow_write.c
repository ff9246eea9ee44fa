/* A preloaded library that delays each pwrite() to the backing file "large" while the file $SLOW_WHILE exists.
 *
 * A slice of 2 MiB then takes 0.3 s. The four at the front move last, and take 1.6 s each: that is a reserve
 * for a busy machine. A write to a -wal takes 3 ms.
 */
#define _GNU_SOURCE
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#define DELAY_US 10000
#define WAL_DELAY_US 3000
#define FRONT_DELAY_US 50000
#define FRONT_BYTES (8 << 20)

ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
	const char *flag = getenv("SLOW_WHILE");
	char link[32], path[4096] = "";

	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	if (flag && readlink(link, path, sizeof path - 1) > 0 && !access(flag, F_OK)) {
		if (!fnmatch("*/data/large", path, 0))
			usleep(offset < FRONT_BYTES ? FRONT_DELAY_US : DELAY_US);
		else if (!fnmatch("*-wal", path, 0))
			usleep(WAL_DELAY_US);
	}
	return syscall(SYS_pwrite64, fd, buf, n, offset);
}
