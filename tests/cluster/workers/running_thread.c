/* A preloaded library that makes /proc/TID/syscall show a thread that has not gone to sleep yet.
 *
 * HOLD names a directory. The size of its file "running" is the number of reads that still get this answer. The pause after
 * such a read takes no time.
 */
#define _GNU_SOURCE
#include <fnmatch.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static __thread bool skips_pause;

ssize_t pread64(int fd, void *buf, size_t nbytes, off64_t offset)
{
	char link[32], path[PATH_MAX] = "", counter[PATH_MAX];
	struct stat st;

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	snprintf(counter, sizeof(counter), "%s/running", getenv("HOLD"));
	if (stat(counter, &st) || !st.st_size || readlink(link, path, sizeof(path) - 1) < 0 ||
	    fnmatch("/proc/*/syscall", path, 0))
		return syscall(SYS_pread64, fd, buf, nbytes, offset);
	skips_pause = !truncate(counter, st.st_size - 1);
	return snprintf(buf, nbytes, "running\n");
}

int usleep(useconds_t useconds)
{
	const struct timespec pause = {useconds / 1000000, useconds % 1000000 * 1000L};

	if (!skips_pause)
		return nanosleep(&pause, NULL);
	skips_pause = false;
	return 0;
}
