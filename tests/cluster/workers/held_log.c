/* A preloaded library that holds back appends to the Raft log while the file $HOLD exists. It needs --io-uring=off.
 * Only the writer thread is held, so that a node can start. */
#define _GNU_SOURCE
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

ssize_t pwritev64v2(int fd, const struct iovec *iodev, int count, off64_t offset, int flags)
{
	const char *hold = getenv("HOLD");
	char thread[16] = "";

	prctl(PR_GET_NAME, thread);
	while (hold && strcmp(thread, "rlog-writer") == 0 && access(hold, F_OK) == 0)
		usleep(1000);
	return syscall(SYS_pwritev2, fd, iodev, count, offset, 0L, flags);
}
