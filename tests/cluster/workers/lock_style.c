/* Preloaded into a stock SQLite, this changes the kind of its locks. LOCK_STYLE=ofd takes open file description locks, as
 * ncruces/go-sqlite3 does. LOCK_STYLE=flock takes one exclusive flock for every level, as the VFS unix-flock does.
 * LOCK_STYLE=ofd-test also follows ncruces/go-sqlite3 in that a reader only tests the PENDING byte. */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>

#define PENDING_BYTE 0x40000000

static int by_flock(int fd, int command, struct flock *lock)
{
	if (command == F_GETLK) {
		lock->l_type = F_UNLCK;
		return 0;
	}
	if (lock->l_type != F_UNLCK)
		return flock(fd, LOCK_EX | LOCK_NB);
	return lock->l_len == 0 ? flock(fd, LOCK_UN) : 0;
}

int fcntl64(int fd, int command, ...)
{
	int (*real)(int, int, ...) = NULL;
	const char *style = getenv("LOCK_STYLE");
	struct flock *lock;
	va_list rest;

	*(void **)&real = dlsym(RTLD_NEXT, "fcntl64");
	va_start(rest, command);
	lock = va_arg(rest, struct flock *);
	va_end(rest);
	if (!style || (command != F_SETLK && command != F_GETLK))
		return real(fd, command, lock);
	if (strcmp(style, "flock") == 0)
		return by_flock(fd, command, lock);
	lock->l_pid = 0;
	if (strcmp(style, "ofd-test") == 0 && lock->l_type == F_RDLCK &&
	    lock->l_start == PENDING_BYTE) {
		struct flock found = *lock;

		if (real(fd, F_OFD_GETLK, &found) || found.l_type == F_UNLCK)
			return 0;
		errno = EAGAIN;
		return -1;
	}
	return real(fd, command == F_SETLK ? F_OFD_SETLK : F_OFD_GETLK, lock);
}
