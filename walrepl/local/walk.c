/* See walk.h. */
#include "local/walk.h"

#include <errno.h>
#include <stdio.h>
#include <unistd.h>
#include "base/io.h"
#include "scope.h"
#include "walrepl.h"

/* Opens the directory `name`, or returns -errno. If it `makes` it, that is durable, with the owner of its parent. */
static int enter(int at_fd, const char *name, bool makes)
{
	struct stat parent;

	if (makes && mkdirat(at_fd, name, 0700) < 0 && errno != EEXIST)
		return -errno;
	AUTO_CLOSE int fd = openat(at_fd, name, WREP_LOCAL_READ | O_DIRECTORY);

	if (fd < 0 || (makes && (fstat(at_fd, &parent) < 0 ||
				 fchown(fd, parent.st_uid, parent.st_gid) < 0 || fsync(at_fd) < 0)))
		return -errno;
	return TAKE_FD(fd);
}

int wrep_local_enter_parent(int at_fd, const char *top, const char *path, bool makes)
{
	char parts[WREP_PATH_MAX + 1], *part = parts, *slash;
	int fd = enter(at_fd, top, makes);

	(void)snprintf(parts, sizeof parts, "%s", path);
	for (; fd >= 0 && (slash = strchr(part, '/')); part = slash + 1) {
		AUTO_CLOSE const int above = fd;

		*slash = '\0';
		fd = enter(above, part, makes);
	}
	return fd;
}

struct walk {
	wrep_local_visit_fn *visit;
	void *arg;
	int error;
	char path[WREP_PATH_MAX + 2];
};

static void note_error(struct walk *k)
{
	if (!k->error && errno != ENOENT && errno != ENOTDIR)
		k->error = -errno;
}

/* The first `len` bytes of `k->path` are the path of the directory `name`, with a slash. */
static void walk_directory(struct walk *k, int at_fd, const char *name, size_t len)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(at_fd, name);
	const struct dirent *entry;
	struct stat st;

	if (!dir)
		note_error(k);
	while (dir && (entry = readdir(dir))) {
		const size_t end = len + strlen(entry->d_name);

		if (end > WREP_PATH_MAX || !strcmp(entry->d_name, ".") ||
		    !strcmp(entry->d_name, ".."))
			continue;
		if (fstatat(dirfd(dir), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) < 0) {
			note_error(k);
			continue;
		}
		memcpy(k->path + len, entry->d_name, end - len);
		k->path[end] = '/';
		if (S_ISDIR(st.st_mode))
			walk_directory(k, dirfd(dir), entry->d_name, end + 1);
		k->path[end] = '\0';
		k->visit(k->arg, dirfd(dir), k->path, &st);
	}
}

int wrep_local_walk(int at_fd, const char *top, wrep_local_visit_fn *visit, void *arg)
{
	struct walk k = {.visit = visit, .arg = arg};

	walk_directory(&k, at_fd, top, 0);
	return k.error;
}
