/* A preloaded library for faults that leave the disk sound. Each lasts while a file exists in the directory $FAULTS:
 *
 *   NAME.cache    byte 12 of the file NAME is damaged in the page cache; posix_fadvise() ends that
 *   NAME.header   a read of the first 100 bytes alone fails with EIO
 *   NAME.reads    holds OFFSET SOUND BAD: of the reads of that byte, SOUND succeed, the next BAD return it damaged, and then it ends
 *   NAME.open     openat() of NAME fails with ENFILE
 *   NAME.reopen   the same, but only if the process has that file open already
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { DAMAGED_BYTE = 12, HEADER_BYTES = 100, DESCRIPTORS = 1024 };

static pthread_mutex_t counting = PTHREAD_MUTEX_INITIALIZER;

static bool has_fault(int fd, const char *fault, char marker[PATH_MAX])
{
	char link[32], path[PATH_MAX] = "";
	const char *name;

	snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
	name = readlink(link, path, sizeof path - 1) > 0 ? strrchr(path, '/') : NULL;
	return name && snprintf(marker, PATH_MAX, "%s%s.%s", getenv("FAULTS"), name, fault) > 0 &&
	       !access(marker, F_OK);
}

static void count_read(const char *marker, char *bytes, ssize_t len, off64_t offset)
{
	FILE *file = fopen(marker, "r+e");
	char line[64], *rest = line;

	if (!file) /* the test has just removed it */
		return;
	if (!fgets(line, sizeof line, file))
		abort();
	const long at = strtol(rest, &rest, 10), sound = strtol(rest, &rest, 10);
	const long bad = strtol(rest, &rest, 10);

	if (at >= offset && at < offset + len) {
		if (sound <= 0)
			bytes[at - offset] ^= 1;
		if (sound + bad == 1)
			unlink(marker);
		if (fseek(file, 0, SEEK_SET))
			abort();
		fprintf(file, "%ld %ld %ld\n", at, sound - 1, bad);
	}
	fclose(file);
}

ssize_t pread64(int fd, void *buf, size_t nbytes, off64_t offset)
{
	const ssize_t got = syscall(SYS_pread64, fd, buf, nbytes, offset);
	char marker[PATH_MAX];

	if (!offset && nbytes == HEADER_BYTES && has_fault(fd, "header", marker)) {
		errno = EIO;
		return -1;
	}
	if (!offset && got > DAMAGED_BYTE && has_fault(fd, "cache", marker))
		((char *)buf)[DAMAGED_BYTE] ^= 1;
	pthread_mutex_lock(&counting);
	if (got > 0 && has_fault(fd, "reads", marker))
		count_read(marker, buf, got, offset);
	pthread_mutex_unlock(&counting);
	return got;
}

int posix_fadvise64(int fd, off64_t offset, off64_t len, int advise)
{
	char marker[PATH_MAX];

	if (advise == POSIX_FADV_DONTNEED && has_fault(fd, "cache", marker))
		unlink(marker);
	return syscall(SYS_fadvise64, fd, offset, len, advise) ? errno : 0;
}

static bool open_fails(int fd)
{
	char marker[PATH_MAX];

	if (has_fault(fd, "reopen", marker))
		for (int other = 0; other < DESCRIPTORS; other++)
			if (other != fd && has_fault(other, "reopen", marker))
				return true;
	return has_fault(fd, "open", marker);
}

int openat64(int fd, const char *file, int oflag, ...)
{
	unsigned mode = 0;
	int opened;

	if ((oflag & O_CREAT) || (oflag & O_TMPFILE) == O_TMPFILE) {
		va_list arguments;

		va_start(arguments, oflag);
		mode = va_arg(arguments, unsigned);
		va_end(arguments);
	}
	opened = (int)syscall(SYS_openat, fd, file, oflag, mode);
	if (opened < 0 || !open_fails(opened))
		return opened;
	close(opened);
	errno = ENFILE;
	return -1;
}
