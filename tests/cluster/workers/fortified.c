/* A part of every preloaded library. With _FORTIFY_SOURCE, the compiler calls these in place of the plain functions wherever it
 * chooses. glibc's own would bypass the library's replacements. */
#undef _FORTIFY_SOURCE
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

// NOLINTBEGIN(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp): glibc's names
int __open64_2(const char *path, int flags)
{
	return open64(path, flags);
}

int __openat64_2(int dir_fd, const char *path, int flags)
{
	return openat64(dir_fd, path, flags);
}

ssize_t __pread64_chk(int fd, void *buf, size_t len, off64_t off, size_t room)
{
	if (len > room)
		abort();
	return pread64(fd, buf, len, off);
}

ssize_t __read_chk(int fd, void *buf, size_t len, size_t room)
{
	if (len > room)
		abort();
	return read(fd, buf, len);
}
// NOLINTEND(bugprone-reserved-identifier,cert-dcl37-c,cert-dcl51-cpp)
