/* The labels of trees (tree.h). The attribute's value is the ID as a little-endian u64. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>
#include <unistd.h>
#include "base/wrep.h"
#include "bytes.h"
#include "db/directory.h"
#include "local/inside.h"
#include "local/tree.h"
#include "scope.h"

#define ATTRIBUTE "user.dqlitefs.directory"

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

bool wrep_label_copy(int from_fd, int to_fd)
{
	uint8_t value[sizeof(uint64_t)];

	return fgetxattr(from_fd, ATTRIBUTE, value, sizeof value) != (ssize_t)sizeof value ||
	       fsetxattr(to_fd, ATTRIBUTE, value, sizeof value, 0) == 0;
}

bool wrep_label_fits(struct wrep *w, int dir_fd, const char *file)
{
	const char *slash = strrchr(file, '/');
	char path[WREP_PATH_MAX + 1];
	uint64_t id;

	if (!slash)
		return true;
	(void)snprintf(path, sizeof path, "%.*s", (int)(slash - file), file);
	return !read_label(dir_fd, &id) && (!id || id == wrep_dir_id_at(w, path));
}

/* Labels the tree at `path` with the directory ID `id`. False: it has to be tried again. */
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
