/* See removal.h. */
#include "setup/data/removal.h"

#include <fcntl.h>
#include <string.h>
#include "backup/tree/walk.h"
#include "base/paths.h"
#include "client/cli.h"
#include "scope.h"
#include "setup/base/files.h"
#include "setup/base/say.h"

struct removal {
	const char *top;
	bool has_failed;
};

static void report(void *ctx, const char *path, int error)
{
	struct removal *r = ctx;
	char shown[FSD_SHOWN_SIZE];

	if (!r->has_failed)
		fsd_setup_fail("cannot remove %s/%s: %s", r->top, fsd_shown(path, shown),
			       strerror(abs(error)));
	r->has_failed = true;
}

static int remove_file(void *ctx, struct fsd_entry *e)
{
	return S_ISDIR(e->st.st_mode) || !unlinkat(e->dir_fd, e->name, 0) ? 0 : -errno;
}

static void remove_directory(void *ctx, const struct fsd_entry *e)
{
	if (unlinkat(e->dir_fd, e->name, AT_REMOVEDIR))
		report(ctx, e->path, errno);
}

static bool empty(int fd, const char *path)
{
	struct removal r = {.top = path};

	if (fd < 0)
		return fsd_setup_fail("cannot empty %s: %s", path, strerror(errno));
	fsd_walk(&(struct fsd_walk){remove_file, remove_directory, report, &r, .is_brief = true},
		 fd);
	return !r.has_failed;
}

bool fsd_removal_of_content(const char *path)
{
	AUTO_CLOSE const int fd = fsd_path_open(path, FSD_OPEN_DIRECTORY);

	return empty(fd, path);
}

bool fsd_removal_of_tree(const char *path)
{
	const char *name = strrchr(path, '/') + 1;
	AUTO_CLOSE int above = -1;
	AUTO_CLOSE int fd = -1;

	if (!fsd_setup_exists(path))
		return true;
	above = fsd_setup_parent_open(path);
	if (above < 0)
		return false;
	fd = openat(above, name, FSD_OPEN_DIRECTORY);
	if (fd >= 0 && !empty(fd, path))
		return false;
	return !unlinkat(above, name, fd < 0 ? 0 : AT_REMOVEDIR) ||
	       fsd_setup_fail("cannot remove %s: %s", path, strerror(errno));
}

static int remove_socket(void *ctx, struct fsd_entry *e)
{
	if (S_ISSOCK(e->st.st_mode))
		unlinkat(e->dir_fd, e->name, 0);
	return 0;
}

/* Ignores an entry that cannot be read, because the copy that follows reports it. */
static void ignore(void *ctx, const char *path, int error)
{
}

void fsd_removal_of_sockets(const char *path)
{
	AUTO_CLOSE const int fd = fsd_path_open(path, FSD_OPEN_DIRECTORY);

	if (fd >= 0)
		fsd_walk(&(struct fsd_walk){remove_socket, .fail = ignore, .is_brief = true}, fd);
}
