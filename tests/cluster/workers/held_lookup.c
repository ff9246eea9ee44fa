/* A preloaded library that holds back the daemon's answer to the lookup of a regular file, over /dev/fuse.
 *
 * It does so only if the file that HOLD names exists. It writes to that file, and waits until the file is removed.
 */
#define _GNU_SOURCE
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static bool finds_file(const struct iovec *parts, int count)
{
	const struct fuse_entry_out *entry;

	if (count != 2 || parts[0].iov_len != sizeof(struct fuse_out_header) ||
	    parts[1].iov_len != sizeof(*entry))
		return false;
	entry = parts[1].iov_base;
	return S_ISREG(entry->attr.mode);
}

ssize_t writev(int fd, const struct iovec *iovec, int count)
{
	const char *hold = getenv("HOLD");
	const int note = hold && finds_file(iovec, count) ? open(hold, O_WRONLY) : -1;

	if (note >= 0) {
		if (write(note, "held", 4) != 4)
			abort();
		close(note);
		while (access(hold, F_OK) == 0)
			usleep(1000);
	}
	return syscall(SYS_writev, fd, iovec, count);
}
