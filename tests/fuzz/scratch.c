#include "scratch.h"

#include <dirent.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "../rig/replica_rig.h"
#include "base/io.h"
#include "fuzz.h"

#define OUTSIDE "outside"
#define IDENTITY "node"
#define MARK_BYTES 7

int __wrap_fsync(int fd);
int __wrap_fdatasync(int fd);
int __wrap_syncfs(int fd);

static int top_fd = -1;

int __wrap_fsync(int fd)
{
	return 0;
}

int __wrap_fdatasync(int fd)
{
	return 0;
}

int __wrap_syncfs(int fd)
{
	return 0;
}

static int make_directory(int at_fd, const char *name)
{
	int fd;

	MUST(mkdirat(at_fd, name, 0700) == 0);
	fd = openat(at_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	MUST(fd >= 0);
	return fd;
}

static void make_mark(int at_fd, const char *name)
{
	const int fd = openat(at_fd, name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

	MUST(fd >= 0 && ftruncate(fd, MARK_BYTES) == 0 && close(fd) == 0);
}

static void make_all(void)
{
	const int parent_fd = open(fuzz_directory(), O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	MUST(parent_fd >= 0);
	top_fd = make_directory(parent_fd, "top");
	close(parent_fd);
	dir_fd = make_directory(top_fd, "data");
	state_fd = make_directory(dir_fd, WREP_STATE_DIR);
	shm_fd = make_directory(top_fd, "shm");
	make_mark(top_fd, OUTSIDE);
	make_mark(state_fd, IDENTITY);
}

static bool is_intact(int at_fd, const char *name)
{
	struct stat st;

	return fstatat(at_fd, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && st.st_size == MARK_BYTES;
}

/* Empties a directory, but for the name `kept`. An input chooses the modes of those in it. */
static void empty(int at_fd, const char *path,
		  const char *kept) // NOLINT(misc-no-recursion): a tree
{
	DIR *dir = fchmodat(at_fd, path, 0700, 0) == 0 ? wrep_opendir_at(at_fd, path) : NULL;
	const struct dirent *entry;

	MUST(dir);
	while ((entry = readdir(dir))) {
		const char *name = entry->d_name;

		if (!strcmp(name, ".") || !strcmp(name, "..") || !strcmp(name, kept) ||
		    unlinkat(dirfd(dir), name, 0) == 0)
			continue;
		empty(dirfd(dir), name, "");
		MUST(unlinkat(dirfd(dir), name, AT_REMOVEDIR) == 0);
	}
	closedir(dir);
}

void scratch_reset(void)
{
	if (top_fd < 0)
		make_all();
	MUST(is_intact(top_fd, OUTSIDE) && is_intact(dir_fd, WREP_STATE_DIR "/" IDENTITY));
	empty(dir_fd, ".", WREP_STATE_DIR);
	empty(state_fd, ".", IDENTITY);
	empty(shm_fd, ".", "");
}
