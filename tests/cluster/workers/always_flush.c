/* For LD_PRELOAD in a daemon that uses /dev/fuse: each close sends a FLUSH, as before Linux 5.16.
 *
 * It clears FOPEN_NOFLUSH in the replies to OPEN, which it recognizes only by their size.
 */
#define _GNU_SOURCE
#include <linux/fuse.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define NOFLUSH (1U << 5) /* old headers lack it */

ssize_t writev(int fd, const struct iovec *iov, int count)
{
	if (count == 2 && iov[0].iov_len == sizeof(struct fuse_out_header) &&
	    iov[1].iov_len == sizeof(struct fuse_open_out)) {
		struct fuse_open_out *opened = iov[1].iov_base;

		opened->open_flags &= ~NOFLUSH;
	}
	return syscall(SYS_writev, fd, iov, count);
}
