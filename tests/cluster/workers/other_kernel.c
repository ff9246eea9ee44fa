/* A preloaded library that stands in for another kernel, its settings or its disk. KERNEL names a directory.
 *
 * Its files default_request_timeout and max_request_timeout replace the sysctls of fs.fuse.
 * If it has a file "no_memfd", FUSE passthrough refuses a memfd.
 * If it has a file "statfs_s", the first STATFS request waits so many seconds for the disk, and removes that file.
 * If it has a file "init", the request timeout in the last answer to INIT is written to it.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/fuse.h>
#include <stdarg.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

#define SYSCTLS "/proc/sys/fs/fuse/"
#define BACKING_OPEN _IOW(229, 1, char[16]) /* its argument begins with the descriptor */
#define TIMEOUT_AT 40			    /* in struct fuse_init_out */

static const char *note(const char *name)
{
	static __thread char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s/%s", getenv("KERNEL"), name);
	return path;
}

int open64(const char *file, int oflag, ...)
{
	va_list args;
	mode_t mode;

	va_start(args, oflag);
	mode = va_arg(args, mode_t);
	va_end(args);
	if (!strncmp(file, SYSCTLS, strlen(SYSCTLS)))
		file = note(file + strlen(SYSCTLS));
	return (int)syscall(SYS_openat, AT_FDCWD, file, oflag, mode);
}

int ioctl(int fd, unsigned long request, ...)
{
	char link[32], path[PATH_MAX] = "";
	va_list args;
	const int *arg;

	va_start(args, request);
	arg = va_arg(args, const int *);
	va_end(args);
	if (request == BACKING_OPEN && !access(note("no_memfd"), F_OK)) {
		snprintf(link, sizeof(link), "/proc/self/fd/%d", *arg);
		if (readlink(link, path, sizeof(path) - 1) > 0 && strstr(path, "/memfd:") == path) {
			errno = EINVAL;
			return -1;
		}
	}
	return (int)syscall(SYS_ioctl, fd, request, arg);
}

int fstatvfs64(int fildes, struct statvfs64 *buf)
{
	int (*real)(int, struct statvfs64 *) = dlsym(RTLD_NEXT, "fstatvfs64");
	char thread[16] = "", seconds[16] = "";
	int fd;

	prctl(PR_GET_NAME, thread);
	fd = strncmp(thread, "fuse", 4) ? -1 : open64(note("statfs_s"), O_RDONLY | O_CLOEXEC);
	if (fd >= 0) {
		if (read(fd, seconds, sizeof(seconds) - 1) > 0 && !unlink(note("statfs_s")))
			sleep((unsigned)strtoul(seconds, NULL, 10));
		close(fd);
	}
	return real(fildes, buf);
}

ssize_t writev(int fd, const struct iovec *iovec, int count)
{
	const struct fuse_init_out *init =
		count == 2 && iovec[1].iov_len == sizeof(*init) ? iovec[1].iov_base : NULL;
	const int out = init && init->major == FUSE_KERNEL_VERSION
				? open64(note("init"), O_WRONLY | O_TRUNC | O_CLOEXEC)
				: -1;
	uint16_t seconds;

	if (out >= 0) {
		memcpy(&seconds, (const char *)init + TIMEOUT_AT, sizeof(seconds));
		dprintf(out, "%u", seconds);
		close(out);
	}
	return syscall(SYS_writev, fd, iovec, count);
}
