#include "base/marks.h"

#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/text.h"
#include "scope.h"

#define PROC "/proc/"
#define CGROUPS_MAX_BYTES 65536

static int open_directory(const char *path)
{
	return open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

/* The process that the link `name` leads to; 0 if there is no such link, or it dangles. */
static pid_t owner_of(int dir_fd, const char *name)
{
	char target[32] = "";

	if (readlinkat(dir_fd, name, target, sizeof(target) - 1) <= 0 || access(target, F_OK))
		return 0;
	return (pid_t)strtol(target + strlen(PROC), NULL, 10);
}

int fsd_mark_set(const char *directory, const char *name)
{
	AUTO_CLOSE int fd = -1;
	char target[32];

	if ((mkdir(FSD_RUNTIME_DIR, 0755) && errno != EEXIST) ||
	    (mkdir(directory, 0755) && errno != EEXIST))
		return -errno;
	fd = open_directory(directory);
	if (fd < 0)
		return -errno;
	if (owner_of(fd, name) == getpid())
		return 0;
	snprintf(target, sizeof(target), PROC "%d", getpid());
	unlinkat(fd, name, 0);
	return symlinkat(target, fd, name) ? -errno : 0;
}

void fsd_marks_clear(const char *directory)
{
	AUTO_CLOSEDIR DIR *dir = opendir(directory);
	const struct dirent *entry;

	while (dir && (entry = readdir(dir))) {
		const pid_t owner = owner_of(dirfd(dir), entry->d_name);

		if (!owner || owner == getpid())
			unlinkat(dirfd(dir), entry->d_name, 0);
	}
}

bool fsd_mark_namespace(pid_t pid, char out[FSD_NAMESPACE_SIZE])
{
	char path[64];

	snprintf(path, sizeof(path), PROC "%d/ns/mnt", pid);
	memset(out, 0, FSD_NAMESPACE_SIZE);
	return readlink(path, out, FSD_NAMESPACE_SIZE - 1) > 0;
}

pid_t fsd_mark_owner(pid_t pid)
{
	AUTO_CLOSE const int fd = open_directory(FSD_MARKS);
	AUTO_FREE char *cgroups = NULL;
	char name[FSD_NAMESPACE_SIZE], path[64], *rest = NULL;
	pid_t owner;

	if (fd < 0)
		return 0;
	owner = fsd_mark_namespace(pid, name) ? owner_of(fd, name) : 0;
	snprintf(path, sizeof(path), PROC "%d/cgroup", pid);
	if (owner || fsd_text_read_file(path, CGROUPS_MAX_BYTES, &cgroups))
		return owner;
	for (const char *group = strtok_r(cgroups, "/\n", &rest); group && !owner;
	     group = strtok_r(NULL, "/\n", &rest))
		owner = owner_of(fd, group);
	return owner;
}
