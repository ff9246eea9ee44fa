/* A preloaded library that holds back appends to the Raft log while the file $HOLD exists. It needs --io-uring=off. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t pwritev64v2(int fd, const struct iovec *iodev, int count, off64_t offset, int flags)
{
	const char *hold = getenv("HOLD");

	while (hold && access(hold, F_OK) == 0)
		usleep(1000);
	return syscall(SYS_pwritev2, fd, iodev, count, offset, 0L, flags);
}
