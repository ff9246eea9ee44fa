/* See label.h. The attribute's value is the ID as a little-endian u64. */
#include "local/label.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>
#include "base/io.h"
#include "base/report.h"
#include "base/wrep.h"
#include "bytes.h"
#include "db/directory.h"
#include "durable.h"
#include "local/inside.h"
#include "scope.h"

#define ATTRIBUTE "user.dqlitefs.directory"
#define SAVED "saved"

static int open_tree(struct wrep *w, const char *path)
{
	return openat(w->locals->fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
}

static int read_label(int fd, uint64_t *id)
{
	uint8_t value[sizeof *id];
	const ssize_t len = fgetxattr(fd, ATTRIBUTE, value, sizeof value);

	*id = len == (ssize_t)sizeof value ? rlog_get64(value) : 0;
	return len < 0 && (errno == EIO || errno == ENOMEM) ? -errno : 0;
}

int wrep_label_read(struct wrep *w, const char *path, uint64_t *id)
{
	AUTO_CLOSE const int fd = open_tree(w, path);

	*id = 0;
	if (fd < 0)
		return errno == ENOENT || errno == ENOTDIR || errno == ELOOP ? 0 : -errno;
	return read_label(fd, id);
}

/* False: it has to be tried again. */
static bool write_label(struct wrep *w, const char *path, uint64_t id)
{
	AUTO_CLOSE const int fd = open_tree(w, path);
	uint8_t value[sizeof id];
	uint64_t present;

	if (fd < 0 || read_label(fd, &present))
		return false;
	rlog_put64(value, id);
	return present == id || fsetxattr(fd, ATTRIBUTE, value, sizeof value, 0) == 0 ||
	       errno == ENOTSUP;
}

static void label(struct wrep *w, const char *path)
{
	uint64_t id = wrep_dir_due_label(w, path, 0);

	while (id && wrep_is_ready(w) && write_label(w, path, id))
		id = wrep_dir_due_label(w, path, id);
}

void wrep_label_above(struct wrep *w, const char *path)
{
	char above[WREP_PATH_MAX + 1];

	for (size_t at = 0; at < sizeof above && path[at]; at++) {
		above[at] = '\0';
		if (path[at] == '/')
			label(w, above);
		above[at] = path[at];
	}
}

void wrep_label_all(struct wrep *w)
{
	wrep_dirs_each(w, label);
}

/* 1: it is saved, now or earlier; 0: it has no content; -errno. The link keeps the inode number from being used again. */
static int save_file(struct wrep *w, int tree_fd, const char *path, const char *name)
{
	const int state_fd = w->config.state_fd;
	char saved[sizeof SAVED + NAME_MAX + 1];
	struct stat st;

	if (fstatat(tree_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0)
		return errno == ENOENT ? 0 : -errno;
	if (S_ISDIR(st.st_mode) || !st.st_size)
		return 0;
	if (mkdirat(state_fd, SAVED, 0700) < 0 && errno != EEXIST)
		return -errno;
	(void)snprintf(saved, sizeof saved, SAVED "/%ju-%.200s", (uintmax_t)st.st_ino, name);
	if (linkat(tree_fd, name, state_fd, saved, 0) < 0 &&
	    ((errno != EPERM && errno != ENOTSUP) || renameat(tree_fd, name, state_fd, saved) < 0))
		return errno == EEXIST ? 1 : -errno;
	wrep_logf(w, 'W',
		  "saved a local file whose directory may have been renamed or removed: copy it "
		  "from the data directory if it is missing, then delete it there name=%s/%s "
		  "saved=" WREP_STATE_DIR "/%s",
		  path, name, saved);
	return 1;
}

int wrep_label_save_files(struct wrep *w, const char *path)
{
	AUTO_CLOSEDIR DIR *dir = wrep_opendir_at(w->locals->fd, path);
	const struct dirent *entry;
	bool has_saved = false;

	if (!dir)
		return errno == ENOENT || errno == ENOTDIR || errno == ELOOP ? 0 : -errno;
	while ((entry = readdir(dir))) {
		const int rc = save_file(w, dirfd(dir), path, entry->d_name);

		if (rc < 0)
			return rc;
		has_saved = has_saved || rc;
	}
	if (!has_saved)
		return 0;
	if (fsync(w->config.state_fd) < 0)
		return -errno;
	return rlog_sync_parent(w->config.state_fd, SAVED "/any");
}
