/* See sources.h. */
#include "client/sources.h"

#include <dirent.h>
#include <fcntl.h>
#include <libgen.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/paths.h"
#include "scope.h"

#define PLACE (O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC)
#define OTHERS_WRITE (S_IWGRP | S_IWOTH)

bool fsd_sources_are_roots(const struct stat *folder)
{
	return S_ISDIR(folder->st_mode) && !folder->st_uid && !(folder->st_mode & OTHERS_WRITE);
}

/* Has another private folder of root in `top` a source of that name? A user can rename such a folder, but can neither remove it nor
 * move it to another directory. A failure to look counts as yes. */
static bool has_displaced(const char *top, const char *name)
{
	AUTO_CLOSEDIR DIR *list = opendir(top);
	char path[2 * NAME_MAX + 2];
	struct stat st;

	for (const struct dirent *entry; list && (entry = readdir(list));) {
		snprintf(path, sizeof(path), "%s/%s", entry->d_name, name);
		if (entry->d_type != DT_REG && strcmp(entry->d_name, "..") != 0 &&
		    !fstatat(dirfd(list), entry->d_name, &st, AT_SYMLINK_NOFOLLOW) &&
		    (st.st_mode & ~S_ISGID) == (S_IFDIR | 0700) && !st.st_uid &&
		    !fstatat(dirfd(list), path, &st, AT_SYMLINK_NOFOLLOW))
			return true;
	}
	return !list;
}

/* Does the folder give no user a right that the source does not? A `chown -R` or `chmod -R` by root changes both alike. */
static bool adds_no_right(const struct stat *folder, const struct stat *source)
{
	return (!folder->st_uid || folder->st_uid == source->st_uid) &&
	       !(folder->st_mode & OTHERS_WRITE & ~source->st_mode) &&
	       (!(folder->st_mode & S_IWGRP) || folder->st_gid == source->st_gid);
}

/* Gives the folder to root again, before its source gets another owner. A node that cannot write leaves that to the leader. */
static void take_back(int folder_fd)
{
	AUTO_CLOSE const int fd = openat(folder_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

	if (fd >= 0 && !fchown(fd, 0, 0))
		(void)fchmod(fd, 0700);
}

int fsd_sources_open(const struct fsd_binding *b)
{
	const char *name = strrchr(b->source, '/') + 1;
	struct stat folder, source, above;
	AUTO_CLOSE int folder_fd = -1;
	AUTO_CLOSE int fd = -1;
	char path[PATH_MAX];

	snprintf(path, sizeof(path), "%s", b->source);
	folder_fd = fsd_path_open(dirname(path), PLACE);
	fd = folder_fd < 0 ? -1 : openat(folder_fd, name, PLACE);
	if (fd < 0 || fstat(folder_fd, &folder) || fstat(fd, &source))
		return -errno;
	if (fsd_sources_are_roots(&folder))
		return TAKE_FD(fd);
	if (!b->is_left) {
		if (!adds_no_right(&folder, &source) || has_displaced(dirname(path), name))
			return FSD_SOURCES_REFUSED;
		take_back(folder_fd);
		return TAKE_FD(fd);
	}
	/* DIR.local lies beside DIR, and the owner of their parent controls both anyway. */
	if (fstatat(folder_fd, "..", &above, 0))
		return -errno;
	return adds_no_right(&folder, &source) && (!folder.st_uid || folder.st_uid == above.st_uid)
		       ? TAKE_FD(fd)
		       : FSD_SOURCES_REFUSED;
}
