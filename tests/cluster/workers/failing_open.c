/* A preloaded library that makes every read-only openat() of a -wal fail with EMFILE. */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

int openat64(int fd, const char *file, int oflag, ...)
{
	const char *suffix = strrchr(file, '-');
	unsigned mode = 0;

	if ((oflag & O_CREAT) || (oflag & O_TMPFILE) == O_TMPFILE) {
		va_list arguments;

		va_start(arguments, oflag);
		mode = va_arg(arguments, unsigned);
		va_end(arguments);
	}
	if (suffix && !strcmp(suffix, "-wal") && (oflag & O_ACCMODE) == O_RDONLY) {
		errno = EMFILE;
		return -1;
	}
	return (int)syscall(SYS_openat, fd, file, oflag, mode);
}
