/* See spare_inodes.h. */
#include "spare_inodes.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <sys/statvfs.h>
#include "guarded.h"
#include "scope.h"

#define SPARES_MAX 32 /* twice the segments of a Raft log of the default size */
#define FEW_INODES 32768

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static void *spares[SPARES_MAX] GUARDED_BY(lock);
static _Atomic unsigned count; /* changed under the lock */

void rlog_spare_inodes_take(int dir_fd)
{
	struct statvfs about;

	if (fstatvfs(dir_fd, &about) || !about.f_ffree || about.f_ffree > FEW_INODES)
		return;
	LOCK_SCOPE(lock);
	while (count < SPARES_MAX) {
		AUTO_CLOSE const int fd = openat(dir_fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, 0600);
		void *map = fd < 0 ? MAP_FAILED : mmap(NULL, 1, PROT_NONE, MAP_PRIVATE, fd, 0);

		if (map == MAP_FAILED)
			return;
		spares[count++] = map;
	}
}

unsigned rlog_spare_inodes_surplus(void)
{
	const unsigned held = count;

	return held > SPARES_MAX / 2 ? held - SPARES_MAX / 2 : 0;
}

int rlog_open_own(int dir_fd, const char *name, int flags)
{
	int fd = openat(dir_fd, name, flags, 0600);

	if (fd >= 0 || errno != ENOSPC || !count)
		return fd;
	LOCK_SCOPE(lock);
	while (fd < 0 && errno == ENOSPC && count) {
		munmap(spares[--count], 1);
		fd = openat(dir_fd, name, flags, 0600);
	}
	return fd;
}
