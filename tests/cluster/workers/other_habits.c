/* For LD_PRELOAD: the only connection of a process writes its -wal with other habits than SQLite's.
 *
 *   HABIT_SEED=N    reorders, splits and merges the writes (tests/rig/reorder.h).
 *   HABIT_MIX=1     writes the page before the header, except where a frame extends the file, as SQLite 3.56 does.
 *   HABIT_SKIP=1    does not write 8 bytes in the middle of a page, if they are zeros. A daemon misses such a commit.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>
#include "../../rig/reorder.h"

static int wal_fd = -1;

static uint32_t below(uint32_t n)
{
	static unsigned state;
	const char *seed = getenv("HABIT_SEED");

	if (!state && seed)
		state = (unsigned)strtoul(seed, NULL, 10);
	return (uint32_t)rand_r(&state) % n;
}

/* 0 or errno. */
static int write_all(void *ctx, const uint8_t *bytes, size_t len, uint64_t off)
{
	for (size_t done = 0; done < len;) {
		const long n = syscall(SYS_pwrite64, wal_fd, bytes + done, len - done, off + done);

		if (n < 0 && errno != EINTR)
			return errno;
		done += n > 0 ? (size_t)n : 0;
	}
	return 0;
}

static struct reorder reorder = {.below = below, .write = write_all};

static bool is_wal(int fd)
{
	char link[40], path[4096];
	ssize_t len;

	snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
	len = readlink(link, path, sizeof(path));
	if (len < 4 || memcmp(path + len - 4, "-wal", 4) != 0)
		return false;
	wal_fd = fd;
	return true;
}

static bool fails(int error)
{
	if (error)
		errno = error;
	return error;
}

/* Keeps the header of an appended frame until its page has been written, if the file has that place already. 0 or errno. */
static int write_mixed(const uint8_t *bytes, size_t len, uint64_t off)
{
	static uint8_t header[REORDER_HEADER];
	static uint64_t header_off;
	const uint64_t due = header_off;
	const bool appends = len == sizeof(header) && off != reorder.read_off;
	struct stat st;
	int error;

	header_off = reorder.read_off = 0;
	if (appends && !fstat(wal_fd, &st) && off + len < (uint64_t)st.st_size) {
		memcpy(header, bytes, len);
		header_off = off;
		return 0;
	}
	error = write_all(NULL, bytes, len, off);
	return error || !due ? error : write_all(NULL, header, sizeof(header), due);
}

ssize_t pwrite64(int fd, const void *buf, size_t len, off64_t off)
{
	static const uint8_t zeros[8];
	const uint8_t *bytes = buf;
	const size_t half = len / 2, rest = half + sizeof(zeros);

	if (!is_wal(fd))
		return syscall(SYS_pwrite64, fd, buf, len, off);
	if (getenv("HABIT_SEED"))
		return fails(reorder_write(&reorder, buf, len, (uint64_t)off)) ? -1 : (ssize_t)len;
	if (getenv("HABIT_MIX"))
		return fails(write_mixed(buf, len, (uint64_t)off)) ? -1 : (ssize_t)len;
	if (!getenv("HABIT_SKIP") || len < 512 || memcmp(bytes + half, zeros, sizeof(zeros)) != 0)
		return syscall(SYS_pwrite64, fd, buf, len, off);
	if (fails(write_all(NULL, bytes, half, (uint64_t)off)) ||
	    fails(write_all(NULL, bytes + rest, len - rest, (uint64_t)off + rest)))
		return -1;
	return (ssize_t)len;
}

ssize_t pread64(int fd, void *buf, size_t len, off64_t off)
{
	if (is_wal(fd) && fails(reorder_read(&reorder, len, (uint64_t)off)))
		return -1;
	return syscall(SYS_pread64, fd, buf, len, off);
}

int fdatasync(int fd)
{
	return fails(reorder_flush(&reorder)) ? -1 : (int)syscall(SYS_fdatasync, fd);
}

int fsync(int fd)
{
	return fails(reorder_flush(&reorder)) ? -1 : (int)syscall(SYS_fsync, fd);
}

int ftruncate64(int fd, off64_t size)
{
	return fails(reorder_flush(&reorder)) ? -1 : (int)syscall(SYS_ftruncate, fd, size);
}

int fcntl64(int fd, int command, ...);

int fcntl64(int fd, int command, ...)
{
	va_list args;
	void *arg;

	va_start(args, command);
	arg = va_arg(args, void *);
	va_end(args);
	return fails(reorder_flush(&reorder)) ? -1 : (int)syscall(SYS_fcntl, fd, command, arg);
}
