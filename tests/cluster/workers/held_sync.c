/* A preloaded library that records the daemon's syncs, and holds back those of one file.
 *
 * Each fsync, fdatasync and syncfs appends a line "CALL NAME" to the file that SYNCS names. A sync of a file called
 * held.bin then waits for as long as the file that HOLD names exists.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static void record(const char *call, int fd)
{
	const char *syncs = getenv("SYNCS"), *hold = getenv("HOLD"), *name;
	char link[32], path[PATH_MAX] = "";
	int out;

	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	if (!syncs || readlink(link, path, sizeof path - 1) < 0)
		return;
	name = strrchr(path, '/');
	name = name ? name + 1 : path;
	out = open(syncs, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
	if (out < 0 || dprintf(out, "%s %s\n", call, name) < 0)
		abort();
	close(out);
	while (hold && strcmp(name, "held.bin") == 0 && access(hold, F_OK) == 0)
		usleep(5000);
}

int fsync(int fd)
{
	record("fsync", fd);
	return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fildes)
{
	record("fdatasync", fildes);
	return (int)syscall(SYS_fdatasync, fildes);
}

int syncfs(int fd)
{
	record("syncfs", fd);
	return (int)syscall(SYS_syncfs, fd);
}
