/* A preloaded library that stops the daemon's thread once it has taken SQLite's RESERVED lock, for as long as the file that HOLD
 * names exists. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#define RESERVED_BYTE 0x40000001

int fcntl64(int fd, int cmd, ...)
{
	const char *hold = getenv("HOLD");
	struct flock *lock;
	va_list more;
	int rc;

	va_start(more, cmd);
	lock = va_arg(more, struct flock *);
	va_end(more);
	rc = ((typeof(&fcntl64))dlsym(RTLD_NEXT, "fcntl64"))(fd, cmd, lock);
	if (!rc && cmd == F_OFD_SETLK && lock->l_type == F_WRLCK && lock->l_start == RESERVED_BYTE)
		while (hold && access(hold, F_OK) == 0)
			usleep(5000);
	return rc;
}
