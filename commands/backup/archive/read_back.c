#include "backup/archive/read_back.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "backup/tree/tar.h"
#include "base/log.h"
#include "scope.h"
#include "whole.h"

#define BLOCK_BYTES (64u << 10)

struct fsd_file_version fsd_file_version_of(const struct stat *st)
{
	return (struct fsd_file_version){(uint64_t)st->st_size,
					 (uint64_t)st->st_mtim.tv_sec * 1000000000 +
						 (uint64_t)st->st_mtim.tv_nsec};
}

bool fsd_file_version_equals(struct fsd_file_version a, struct fsd_file_version b)
{
	return a.bytes == b.bytes && a.mtime_ns == b.mtime_ns;
}

/* Reads the whole file without decoding it. Returns 0 if the disk delivers it, or -errno. */
static int read_raw(int fd)
{
	static char block[BLOCK_BYTES];
	ssize_t len = 1;

	for (uint64_t at = 0; len > 0; at += (uint64_t)len)
		len = rlog_read_some(fd, block, sizeof(block), at);
	return (int)len;
}

static int walk(int fd)
{
	struct fsd_tar *tar = fsd_tar_read(fd, NULL);
	const int rv = tar ? fsd_tar_walk(tar, NULL, NULL, NULL) : -ENOMEM;

	fsd_tar_free(tar);
	return rv;
}

/* Checks the content of an archived file. Returns 0, -EBADMSG for wrong content, or -errno. libarchive's errors do not tell
 * wrong content from a failed read, so the content is wrong only if it also fails after a plain read has succeeded. */
static int compare(int fd)
{
	int rv;

	posix_fadvise(fd, 0, 0, POSIX_FADV_DONTNEED); /* the cache would hide a bad disk */
	if (!walk(fd))
		return 0;
	rv = read_raw(fd);
	if (rv)
		return rv == -EBADMSG ? -EIO : rv;
	rv = walk(fd);
	return rv && rv != -ENOMEM ? -EBADMSG : rv;
}

static int set_aside(int dir_fd, const char *name)
{
	char aside[FSD_ARCHIVED_NAME_SIZE + sizeof(FSD_ARCHIVE_DAMAGED)];

	snprintf(aside, sizeof(aside), "%s" FSD_ARCHIVE_DAMAGED, name);
	if (renameat(dir_fd, name, dir_fd, aside))
		return -errno;
	fsd_log('W', "a file of the archive is shortened or damaged, and was renamed file=%s",
		aside);
	return -EBADMSG;
}

int fsd_read_back(int dir_fd, const struct fsd_archived *file, struct fsd_file_version *out)
{
	char name[FSD_ARCHIVED_NAME_SIZE];
	AUTO_CLOSE const int fd =
		openat(dir_fd, fsd_archived_name(file, name), O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	struct stat st;
	int rv;

	if (fd < 0 || fstat(fd, &st)) {
		rv = -errno;
	} else {
		*out = fsd_file_version_of(&st);
		rv = compare(fd);
		if (fstatat(dir_fd, name, &st, 0) ||
		    !fsd_file_version_equals(*out, fsd_file_version_of(&st)))
			return -EAGAIN;
	}
	if (rv == -EBADMSG)
		rv = set_aside(dir_fd, name);
	if (rv && rv != -EBADMSG && rv != -ENOENT)
		fsd_log('W', "cannot read a file of the archive file=%s error=\"%s\"", name,
			strerror(-rv));
	return rv;
}
