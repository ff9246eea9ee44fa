/* For LD_PRELOAD: while the file SHORT_WHILE exists, the daemon gets no descriptor for a file "victim". */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int openat64(int dir_fd, const char *name, int flags, ...)
{
	const char *flag = getenv("SHORT_WHILE");
	mode_t mode = 0;
	va_list rest;

	if (flag && strstr(name, "victim") && access(flag, F_OK) == 0) {
		errno = EMFILE;
		return -1;
	}
	va_start(rest, flags);
	if ((flags & O_CREAT) || (flags & O_TMPFILE) == O_TMPFILE)
		mode = va_arg(rest, mode_t);
	va_end(rest);
	return (int)syscall(SYS_openat, dir_fd, name, flags, mode);
}
