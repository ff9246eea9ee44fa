/* A preloaded library that holds back a snapshot transfer after the first MiB of the backing file "big2.db".
 *
 * It does so only if the file that HOLD names exists. It writes to that file, and waits until the file is removed.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static void hold(const char *flag)
{
	const int note = open(flag, O_WRONLY);

	if (note < 0)
		return;
	if (write(note, "held", 4) != 4)
		abort();
	close(note);
	while (access(flag, F_OK) == 0)
		usleep(2000);
}

ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
	const char *flag = getenv("HOLD");
	char link[32], path[4096] = "";

	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	if (flag && offset >= 1 << 20 && access(flag, F_OK) == 0 &&
	    readlink(link, path, sizeof path - 1) > 0 && !fnmatch("*/data/big2.db", path, 0))
		hold(flag);
	return syscall(SYS_pwrite64, fd, buf, n, offset);
}
