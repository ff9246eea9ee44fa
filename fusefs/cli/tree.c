#include "cli/tree.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "cli/cli.h"
#include "cli/tar.h"

#define PIECE (1u << 20)

static int remove_entries(int fd)
{
	DIR *dir = fdopendir(fd);
	struct dirent *entry;
	int rv = dir ? 0 : -errno;

	while (dir && (entry = readdir(dir))) {
		const bool is_dot = !strcmp(entry->d_name, ".") || !strcmp(entry->d_name, "..");
		const int result = is_dot ? 0 : fsd_tree_remove(fd, entry->d_name);

		rv = rv ? rv : result;
	}
	if (dir)
		closedir(dir);
	else
		close(fd);
	return rv;
}

int fsd_tree_remove(int dir_fd, const char *name)
{
	struct stat outer, inner;
	int rv, fd = openat(dir_fd, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);

	if (fd < 0)
		return unlinkat(dir_fd, name, 0) && errno != ENOENT ? -errno : 0;
	if (fstat(dir_fd, &outer) || fstat(fd, &inner) || outer.st_dev != inner.st_dev) {
		close(fd);
		return -EXDEV;
	}
	rv = remove_entries(fd);
	return !rv && unlinkat(dir_fd, name, AT_REMOVEDIR) ? -errno : rv;
}

static int pack_file(struct fsd_tar *tar, const char *path)
{
	static char bytes[PIECE];
	int rv = 0, fd = open(path, O_RDONLY | O_CLOEXEC | O_NOFOLLOW);
	ssize_t got = fd < 0 ? -1 : 1;

	while (!rv && got > 0) {
		got = read(fd, bytes, sizeof(bytes));
		if (got > 0)
			rv = fsd_tar_put(tar, bytes, (size_t)got);
	}
	if (got < 0)
		rv = -errno;
	if (fd >= 0)
		close(fd);
	return rv;
}

/* What is packed goes, so that it takes no room twice. */
static int pack(struct fsd_tar *tar, const char *root, const FTSENT *f)
{
	const char *path = f->fts_path + strlen(root) + 1;
	char target[PATH_MAX] = "";
	int rv;

	if (!f->fts_level || f->fts_info == FTS_DP)
		return 0;
	fsd_tar_take_xattrs(tar, f->fts_accpath);
	if (f->fts_info == FTS_D)
		return fsd_tar_add(tar, path, f->fts_statp, 0, NULL);
	if (S_ISLNK(f->fts_statp->st_mode))
		return readlink(f->fts_accpath, target, sizeof(target) - 1) < 0
			       ? -errno
			       : fsd_tar_add(tar, path, f->fts_statp, 0, target);
	rv = fsd_tar_add(tar, path, f->fts_statp, (uint64_t)f->fts_statp->st_size, NULL);
	if (!rv)
		rv = pack_file(tar, f->fts_accpath);
	return rv ? rv : unlink(f->fts_accpath) ? -errno : 0;
}

int fsd_tree_pack(const char *path, const char *temp, const char *taken)
{
	char *const roots[] = {(char *)path, NULL};
	int rv, fd = open(temp, O_RDWR | O_TMPFILE | O_CLOEXEC, 0600);
	struct fsd_tar *tar = fd < 0 ? NULL : fsd_tar_write(fd, "a temporary .tar");
	FTS *fts = tar ? fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR | FTS_XDEV, NULL) : NULL;
	FTSENT *f;

	rv = fts ? 0 : -errno;
	while (!rv && (f = fts_read(fts)))
		rv = pack(tar, path, f);
	if (!rv)
		rv = fsd_tar_finish(tar, json_pack("{s:s}", "taken", taken));
	if (fts)
		fts_close(fts);
	fsd_tar_free(tar);
	if (!rv)
		return fd;
	fsd_complain("cannot store temporary files in %s: %s", temp, strerror(-rv));
	if (fd >= 0)
		close(fd);
	return rv;
}
