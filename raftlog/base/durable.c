/* Replaces and removes files durably. See durable.h. */
#include "durable.h"

#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "spare_inodes.h"
#include "whole.h"

int rlog_sync_and_close(int fd, int result)
{
	if (!result && fsync(fd) < 0)
		result = -errno;
	if (close(fd) < 0 && !result)
		result = -errno;
	return result;
}

int rlog_sync_parent(int dir_fd, const char *path)
{
	char copy[PATH_MAX];
	int fd;

	if (dir_fd != AT_FDCWD && !strchr(path, '/'))
		return fsync(dir_fd) < 0 ? -errno : 0;
	if (snprintf(copy, sizeof copy, "%s", path) >= (int)sizeof copy)
		return -ENAMETOOLONG;
	fd = openat(dir_fd, dirname(copy), O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	return fd < 0 ? -errno : rlog_sync_and_close(fd, 0);
}

int rlog_draft_open(int dir_fd, const char *draft)
{
	const int flags = O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW;
	const int fd = rlog_open_own(dir_fd, draft, flags);

	return fd < 0 ? -errno : fd;
}

int rlog_draft_finish(int dir_fd, const char *draft, const char *name, int fd, int result)
{
	result = rlog_sync_and_close(fd, result);
	if (!result && renameat(dir_fd, draft, dir_fd, name) < 0)
		result = -errno;
	if (!result)
		return rlog_sync_parent(dir_fd, name);
	unlinkat(dir_fd, draft, 0);
	return result;
}

int rlog_replace_file(int dir_fd, const char *draft, const char *name, const void *bytes,
		      size_t len)
{
	const int fd = rlog_draft_open(dir_fd, draft);

	if (fd < 0)
		return fd;
	return rlog_draft_finish(dir_fd, draft, name, fd, rlog_write_all(fd, bytes, len, 0));
}

int rlog_remove_file(int dir_fd, const char *name)
{
	if (unlinkat(dir_fd, name, 0) < 0 && errno != ENOENT)
		return -errno;
	return rlog_sync_parent(dir_fd, name);
}
