/* A preloaded library that makes statx() of a dead mount fail with ECANCELED. The kernel does so for a moment, while it
 * tears down the rings of a daemon that used FUSE over io_uring. */
#define _GNU_SOURCE
#include <errno.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

int statx(int dirfd, const char *path, int flags, unsigned mask, struct statx *buf)
{
	const int rv = (int)syscall(SYS_statx, dirfd, path, flags, mask, buf);

	if (rv && (errno == ENOTCONN || errno == ECONNABORTED))
		errno = ECANCELED;
	return rv;
}
