/* A preloaded library that makes each durable write and each flush take $SLOW_DISK_MS longer.
 *
 * The daemon needs --io-uring=off, because these calls do not see the writes of io_uring.
 */
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static void delay(void)
{
	const char *ms = getenv("SLOW_DISK_MS");

	if (ms)
		usleep((useconds_t)strtoul(ms, NULL, 10) * 1000);
}

ssize_t pwritev64v2(int fd, const struct iovec *iov, int count, off64_t offset, int flags)
{
	if (flags & RWF_DSYNC)
		delay();
	return syscall(SYS_pwritev2, fd, iov, count, offset, 0, flags);
}

int fdatasync(int fd)
{
	delay();
	return (int)syscall(SYS_fdatasync, fd);
}

int fsync(int fd)
{
	delay();
	return (int)syscall(SYS_fsync, fd);
}

int syncfs(int fd)
{
	delay();
	return (int)syscall(SYS_syncfs, fd);
}
