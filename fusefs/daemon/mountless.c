/* See mountless.h. */
#include "daemon/mountless.h"

#include <errno.h>
#include <fcntl.h>
#include <ftw.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#define SHM_DIR "shm"
#define WALK_FDS 16

static int remove_entry(const char *path, const struct stat *st, int type, struct FTW *at)
{
	return remove(path);
}

int fsd_mountless_shm_open(int state_fd)
{
	char path[64];
	int fd;

	/* A wal-index of a previous daemon describes nothing. */
	snprintf(path, sizeof(path), "/proc/self/fd/%d/" SHM_DIR, state_fd);
	if (nftw(path, remove_entry, WALK_FDS, FTW_DEPTH | FTW_PHYS) && errno != ENOENT)
		return -errno;
	if (mkdirat(state_fd, SHM_DIR, 0700))
		return -errno;
	fd = openat(state_fd, SHM_DIR, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	return fd < 0 ? -errno : fd;
}

int fsd_mountless_open(int data_fd, int shm_fd, const char *name, int flags)
{
	const char *dash = strrchr(name, '-');
	const int fd = openat(dash && !strcmp(dash, "-shm") ? shm_fd : data_fd, name,
			      flags | O_CLOEXEC | O_NOFOLLOW, 0600);

	return fd < 0 ? -errno : fd;
}

static void invalidate(void *ctx, struct wrep_file *file, uint64_t off, uint64_t len)
{
}

static int settle(void *ctx, struct wrep_file *file, int fd)
{
	return 0;
}

static pid_t blocker(void *ctx, struct wrep_file *file, const struct wrep_bytes *bytes, pid_t known,
		     char out[WREP_PROCESS_SIZE])
{
	out[0] = '\0';
	return 0;
}

static pid_t lock_holder(void *ctx, struct wrep_file *file, uint64_t byte)
{
	return 0;
}

static bool is_write_locked(void *ctx, struct wrep_file *file, uint64_t byte)
{
	return false;
}

void fsd_mountless_complete(struct wrep_host *host)
{
	host->invalidate = invalidate;
	host->settle = settle;
	host->blocker = blocker;
	host->lock_holder = lock_holder;
	host->is_write_locked = is_write_locked;
}
