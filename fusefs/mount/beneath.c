/* In the good case: the directory is opened before the mount covers it, and protected when the mount is there: from then
 * on nobody gets into it by its path, so an empty one stays empty.
 *
 * A directory that is covered is reached through a clone of its parent's mount, which has no other mounts on it.
 */
#include "mount/beneath.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fs.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>
#include "base/text.h"
#include "mount/mountinfo.h"
#include "mount/syscalls.h"

#define MARK "trusted.dqlitefs.protected"
#define NOTE "trusted.dqlitefs.data"
#define TIEBREAKER "user.dqlitefs.tiebreaker"
#define NOTE_MAX 4096
#define NAMES_SHOWN 4

static int open_covered(const char *mountpoint)
{
	char parent[PATH_MAX];
	const char *name = strrchr(mountpoint, '/') + 1;
	int fd, tree;

	snprintf(parent, sizeof(parent), "%.*s", (int)(name - mountpoint), mountpoint);
	tree = open_tree(AT_FDCWD, parent, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC);
	if (tree < 0)
		return -errno;
	fd = openat(tree, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		fd = -errno;
	close(tree);
	return fd;
}

int fsd_beneath_open(const char *mountpoint)
{
	struct fsd_mountinfo top;
	int fd;

	if (!fsd_mountinfo_at(mountpoint, &top) && !strcmp(top.fstype, FSD_FSTYPE))
		return fsd_mountinfo_count(mountpoint) == 1 ? open_covered(mountpoint) : -ENOTUNIQ;
	fd = open(mountpoint, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : fd;
}

/* A file system of its own has lost+found in it from the beginning. */
static bool counts(const char *name)
{
	return strcmp(name, ".") && strcmp(name, "..") && strcmp(name, "lost+found");
}

int fsd_beneath_names(int fd, char *out, size_t size)
{
	int count = 0, again = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	DIR *dir = again < 0 ? NULL : fdopendir(again);
	struct dirent *entry;

	out[0] = '\0';
	if (!dir) {
		count = -errno;
		if (again >= 0)
			close(again);
		return count;
	}
	while ((entry = readdir(dir))) {
		if (!counts(entry->d_name) || count++ >= NAMES_SHOWN)
			continue;
		fsd_text_append(out, size, "%s%s", out[0] ? ", " : "", entry->d_name);
	}
	closedir(dir);
	if (count > NAMES_SHOWN)
		fsd_text_append(out, size, " and %d more", count - NAMES_SHOWN);
	return count;
}

static int set_immutable(int fd, int flags, bool on)
{
	flags = on ? flags | FS_IMMUTABLE_FL : flags & ~FS_IMMUTABLE_FL;
	return ioctl(fd, FS_IOC_SETFLAGS, &flags) ? -errno : 0;
}

/* The mark comes first and goes last: a crash in between leaves one that is taken up, or undone, the next time. */
int fsd_beneath_protect(int fd)
{
	int flags = 0, rv;

	if (ioctl(fd, FS_IOC_GETFLAGS, &flags))
		return -errno;
	if (flags & FS_IMMUTABLE_FL)
		return -EALREADY;
	if (fsetxattr(fd, MARK, "1", 1, 0))
		return -errno;
	rv = set_immutable(fd, flags, true);
	if (rv)
		fremovexattr(fd, MARK);
	else
		fsync(fd); /* a file system that cannot is protected all the same */
	return rv;
}

int fsd_beneath_unprotect(int fd)
{
	int flags = 0, rv;
	char mark;

	if (fgetxattr(fd, MARK, &mark, sizeof(mark)) < 0)
		return errno == EOPNOTSUPP ? -ENODATA : -errno;
	if (ioctl(fd, FS_IOC_GETFLAGS, &flags))
		return -errno;
	rv = set_immutable(fd, flags, false);
	if (!rv && fremovexattr(fd, MARK))
		rv = -errno;
	return rv;
}

int fsd_beneath_read_note(int fd, char *out, size_t size)
{
	return fgetxattr(fd, NOTE, out, size) < 0 ? -errno : 0;
}

int fsd_beneath_read_tiebreaker(int fd, char *out, size_t size)
{
	struct stat st;

	if (fstat(fd, &st))
		return -errno;
	if (st.st_uid != 0 || (st.st_mode & (S_IWGRP | S_IWOTH)))
		return -EPERM;
	return fgetxattr(fd, TIEBREAKER, out, size) < 0 ? -errno : 0;
}

static int write_attribute(int fd, const char *name, const char *note, size_t len)
{
	char old[NOTE_MAX];
	const ssize_t old_len = fgetxattr(fd, name, old, sizeof(old));
	int flags = 0, rv;
	bool is_protected;

	if (old_len < 0 ? !len : (size_t)old_len == len && !memcmp(old, note, len))
		return 0;
	is_protected = fgetxattr(fd, MARK, NULL, 0) >= 0 && !ioctl(fd, FS_IOC_GETFLAGS, &flags) &&
		       (flags & FS_IMMUTABLE_FL);
	rv = is_protected ? set_immutable(fd, flags, false) : 0;
	if (!rv && (len ? fsetxattr(fd, name, note, len, 0) : fremovexattr(fd, name)))
		rv = -errno;
	if (is_protected && set_immutable(fd, flags, true))
		rv = -errno;
	if (!rv)
		fsync(fd); /* a file system that cannot has the note all the same */
	return rv;
}

int fsd_beneath_write_note(int fd, const char *note, size_t len)
{
	return write_attribute(fd, NOTE, note, len);
}

int fsd_beneath_write_tiebreaker(int fd, const char *data, size_t len)
{
	return write_attribute(fd, TIEBREAKER, data, len);
}
