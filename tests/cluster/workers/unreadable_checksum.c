/* For LD_PRELOAD: SQLite cannot read the 8 bytes of a -wal with which walRewriteChecksums() begins. */
#define _GNU_SOURCE
#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pread64(int fd, void *buf, size_t len, off64_t off)
{
	if (len != 8)
		return syscall(SYS_pread64, fd, buf, len, off);
	errno = ENOMEM;
	return -1;
}
