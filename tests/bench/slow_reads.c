/* A preloaded library that makes each read which misses the kernel's cache take a millisecond longer, as on a network disk.
 *
 * It needs cachestat(2), which came with Linux 6.5, and ends the program without it.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define CACHESTAT 451
#define MISS_US 1000

static bool misses(int fd, off64_t offset, size_t bytes)
{
	const uint64_t page = (uint64_t)getpagesize(), range[2] = {(uint64_t)offset, bytes};
	uint64_t pages[5]; /* the cached ones come first */
	struct stat st;

	if (syscall(CACHESTAT, fd, range, pages, 0) < 0) {
		if (errno != ENOSYS)
			return false;
		fputs("slow_reads: needs Linux 6.5 or newer\n", stderr);
		_exit(1);
	}
	if (pages[0] * page >= bytes || fstat(fd, &st) < 0 || (fcntl(fd, F_GETFL) & O_DIRECT))
		return false;
	return offset + (off64_t)(pages[0] * page) < st.st_size;
}

ssize_t pread64(int fd, void *buf, size_t bytes, off64_t offset)
{
	if (misses(fd, offset, bytes))
		usleep(MISS_US);
	return syscall(SYS_pread64, fd, buf, bytes, offset);
}

ssize_t preadv64v2(int fd, const struct iovec *iov, int count, off64_t offset, int flags)
{
	if (count && misses(fd, offset, iov->iov_len)) {
		/* The kernel would start to read, and the next attempt would not miss. */
		if (flags & RWF_NOWAIT) {
			errno = EAGAIN;
			return -1;
		}
		usleep(MISS_US);
	}
	return syscall(SYS_preadv2, fd, iov, count, offset, 0, flags);
}
