/* For LD_PRELOAD: while the file that LATE names exists, a raise of the kernel's size (fusefs/core/size.h) does not reach the kernel.
 * It appends one byte to that file when it begins to wait. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t writev(int fd, const struct iovec *parts, int count)
{
	const char *late = getenv("LATE");

	if (late && count == 2 && !parts[1].iov_base && parts[1].iov_len == 1 && !truncate(late, 1))
		while (!access(late, F_OK))
			usleep(1000);
	return syscall(SYS_writev, fd, parts, count);
}
