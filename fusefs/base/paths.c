#include "base/paths.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define LINKS_MAX 40 /* as the kernel's */

/* ECANCELED: with FUSE over io_uring, the request went to a ring whose thread is ending. */
bool fsd_path_error_is_dead(int error)
{
	return error == ENOTCONN || error == ECONNABORTED || error == ECANCELED;
}

bool fsd_path_is_dead(const char *path)
{
	struct statx st;

	return statx(AT_FDCWD, path, AT_STATX_FORCE_SYNC | AT_NO_AUTOMOUNT, STATX_TYPE, &st) &&
	       fsd_path_error_is_dead(errno);
}

int fsd_path_resolve(const char *path, char out[PATH_MAX])
{
	char parent[PATH_MAX], rest[PATH_MAX] = "", *slash, *last;
	int n;

	n = path[0] == '/' ? 0 : -1;
	if (n && !getcwd(parent, sizeof(parent)))
		return -errno;
	n = n ? snprintf(out, PATH_MAX, "%s/%s", parent, path)
	      : snprintf(out, PATH_MAX, "%s", path);
	if (n >= PATH_MAX)
		return -ENAMETOOLONG;
	strcpy(parent, out);

	/* Take components off the end until the rest exists, then put them back. A directory whose
	 * file system is dead counts as one that does not exist. */
	while (!realpath(parent, out)) {
		if (errno != ENOENT && !fsd_path_error_is_dead(errno))
			return -errno;
		for (n = (int)strlen(parent); n > 1 && parent[n - 1] == '/'; n--)
			parent[n - 1] = '\0';
		slash = strrchr(parent, '/');
		last = slash + 1;
		if (!strcmp(last, ".."))
			return -ENOENT;
		if (*last && strcmp(last, ".")) {
			char longer[PATH_MAX];

			if (snprintf(longer, sizeof(longer), "/%s%s", last, rest) >=
			    (int)sizeof(longer))
				return -ENAMETOOLONG;
			strcpy(rest, longer);
		}
		slash[slash == parent] = '\0';
	}
	if (strlen(out) + strlen(rest) >= PATH_MAX)
		return -ENAMETOOLONG;
	strcat(out, !strcmp(out, "/") && rest[0] ? rest + 1 : rest);
	return 0;
}

int fsd_path_within(const char *path, const char *dir)
{
	size_t len = strlen(dir);

	if (!strcmp(dir, "/"))
		return 1;
	return !strncmp(path, dir, len) && (path[len] == '\0' || path[len] == '/');
}

/* Go on to `target`, the content of the link at the end of `at`, and then to `rest`. False: that is too long. */
static bool follow(char at[PATH_MAX], const char *target, char rest[PATH_MAX])
{
	char longer[PATH_MAX];

	if (snprintf(longer, sizeof(longer), "%s/%s", target, rest) >= (int)sizeof(longer))
		return false;
	strcpy(rest, longer);
	*(target[0] == '/' ? at : strrchr(at, '/')) = '\0';
	return true;
}

bool fsd_path_strange_link(const char *path, char link[PATH_MAX])
{
	char rest[PATH_MAX], target[PATH_MAX], *next = rest;
	struct stat st;
	int links = 0;

	link[0] = '\0';
	if (path[0] != '/' && !getcwd(link, PATH_MAX))
		return false;
	snprintf(rest, sizeof(rest), "%s", path);
	while (*(next += strspn(next, "/"))) {
		const size_t len = strcspn(next, "/"), before = strlen(link);
		ssize_t n;

		if (before + len + 2 > PATH_MAX)
			return false;
		sprintf(link + before, "/%.*s", (int)len, next);
		next += len;
		if (lstat(link, &st))
			return false; /* what is not there yet is made, by this daemon */
		if (!S_ISLNK(st.st_mode))
			continue;
		if (st.st_uid != 0)
			return true;
		n = readlink(link, target, sizeof(target) - 1);
		if (n < 0 || ++links > LINKS_MAX)
			return false;
		target[n] = '\0';
		memmove(rest, next, strlen(next) + 1);
		if (!follow(link, target, rest))
			return false;
		next = rest;
	}
	return false;
}

int fsd_path_open(const char *path, int flags)
{
	const struct open_how how = {.flags = (uint64_t)flags | O_CLOEXEC,
				     .resolve = RESOLVE_NO_SYMLINKS};

	return (int)syscall(SYS_openat2, AT_FDCWD, path, &how, sizeof(how));
}

bool fsd_path_is_empty(const char *path)
{
	DIR *dir = opendir(path);
	struct dirent *entry = NULL;

	while (dir && (entry = readdir(dir)))
		if (strcmp(entry->d_name, ".") != 0 && strcmp(entry->d_name, "..") != 0)
			break;
	if (dir)
		closedir(dir);
	return dir && !entry;
}

bool fsd_path_names_descriptor(const char *path)
{
	return !strcmp(path, "/dev/stdin") || !strncmp(path, "/dev/fd/", strlen("/dev/fd/")) ||
	       !strncmp(path, "/proc/self/fd/", strlen("/proc/self/fd/"));
}
