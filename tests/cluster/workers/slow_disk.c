/* A preloaded library that counts the daemon's calls, and stands in for a disk that takes its time. DISK names a directory.
 *
 * While that has a file "statx", each statx() of a descriptor in /proc appends a byte to it.
 * While it has a file "held", which contains a pattern, the files whose paths match it count as not cached: a read with RWF_NOWAIT
 * fails, and any other appends a byte to "waiting", and waits.
 * While it has a file "old", RWF_NOWAIT is not supported.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static int open_note(const char *name, int flags)
{
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s/%s", getenv("DISK"), name);
	return open(path, flags | O_CLOEXEC);
}

static void count(const char *name)
{
	const int fd = open_note(name, O_WRONLY | O_APPEND);

	if (fd >= 0 && (write(fd, ".", 1) != 1 || close(fd)))
		abort();
}

static bool is_held(int fd)
{
	char link[32], path[PATH_MAX] = "", pattern[PATH_MAX] = "";
	const int note = open_note("held", O_RDONLY);

	if (note < 0)
		return false;
	if (read(note, pattern, sizeof(pattern) - 1) < 0 || close(note))
		abort();
	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	return readlink(link, path, sizeof(path) - 1) > 0 && !fnmatch(pattern, path, 0);
}

static void await_disk(int fd)
{
	if (is_held(fd))
		count("waiting");
	while (is_held(fd))
		usleep(20000);
}

ssize_t pread64(int fd, void *buf, size_t nbytes, off64_t offset)
{
	await_disk(fd);
	return syscall(SYS_pread64, fd, buf, nbytes, offset);
}

ssize_t preadv64v2(int fd, const struct iovec *pieces, int piece_count, off64_t offset, int flags)
{
	const int old = flags & RWF_NOWAIT ? open_note("old", O_RDONLY) : -1;

	if (old >= 0) {
		close(old);
		errno = EOPNOTSUPP;
		return -1;
	}
	if (!(flags & RWF_NOWAIT)) {
		await_disk(fd);
	} else if (is_held(fd)) {
		errno = EAGAIN;
		return -1;
	}
	return syscall(SYS_preadv2, fd, pieces, piece_count, offset, 0, flags);
}

int statx(int dir_fd, const char *path, int flags, unsigned mask, struct statx *about)
{
	if (mask == STATX_INO)
		count("statx");
	return (int)syscall(SYS_statx, dir_fd, path, flags, mask, about);
}
