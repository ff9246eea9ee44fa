/* A preloaded library that spoils pread() of a file named faulty.db, as long as files exist in the directory $FAULTS:
 *
 *   error    every read fails with EIO
 *   garble   the next read of a whole page has a flipped bit, and removes this file
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PAGE_BYTES 4096

static bool is_faulty(int fd)
{
	char link[32], path[4096] = "";
	const char *name;

	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	name = readlink(link, path, sizeof path - 1) > 0 ? strrchr(path, '/') : NULL;
	return name && !strcmp(name, "/faulty.db");
}

ssize_t pread64(int fd, void *buf, size_t nbytes, off64_t offset)
{
	const ssize_t got = syscall(SYS_pread64, fd, buf, nbytes, offset);
	char error[4096], garble[4096];

	if (got < PAGE_BYTES || !is_faulty(fd))
		return got;
	snprintf(error, sizeof error, "%s/error", getenv("FAULTS"));
	snprintf(garble, sizeof garble, "%s/garble", getenv("FAULTS"));
	if (!unlink(garble))
		((char *)buf)[got - 1] ^= 1;
	if (access(error, F_OK))
		return got;
	errno = EIO;
	return -1;
}
