/* For LD_PRELOAD: while the file FILLS_WHILE exists, the disk fills up as soon as the daemon has written to a file "victim" once.
 * A write that will fail first waits while the file HOLD exists. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#define PAGE_BYTES 4096
#define SLICE_BYTES (2 << 20) /* WREP_SLICE_BYTES */

static _Atomic bool is_full;

static bool fills(void)
{
	const char *flag = getenv("FILLS_WHILE");

	return flag && access(flag, F_OK) == 0;
}

ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
	char name[32], path[PATH_MAX] = "";

	(void)snprintf(name, sizeof name, "/proc/self/fd/%d", fd);
	if (fills() && readlink(name, path, sizeof path - 1) > 0 && strstr(path, "/victim")) {
		if (is_full) {
			const char *hold = getenv("HOLD");

			while (hold && access(hold, F_OK) == 0)
				usleep(1000);
			errno = ENOSPC;
			return -1;
		}
		/* The first slice of a large file, which is its end, still fits. */
		is_full = offset < SLICE_BYTES || (offset + n) % SLICE_BYTES == 0;
		if (offset == 0 && n > PAGE_BYTES) /* a small file comes in one write */
			n = PAGE_BYTES;
	}
	return syscall(SYS_pwrite64, fd, buf, n, offset);
}

int fstatvfs64(int fildes, struct statvfs64 *buf)
{
	int (*real)(int, struct statvfs64 *) = dlsym(RTLD_NEXT, "fstatvfs64");
	const int rv = real(fildes, buf);

	if (!rv && is_full && fills())
		buf->f_bfree = buf->f_bavail = 0;
	return rv;
}
