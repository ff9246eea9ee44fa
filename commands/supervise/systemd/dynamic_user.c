/* See dynamic_user.h. */
#include "supervise/systemd/dynamic_user.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include "base/paths.h"
#include "client/layout.h"
#include "scope.h"
#include "supervise/base/step.h"

#define DYNAMIC_MIN 61184
#define UNUSED 65533 /* above systemd's dynamic IDs, and reserved by Debian */
#define NOBODY 65534

/* Is `path` in one of systemd's private directories? Only root can enter those, so nobody gains from an owner in them. */
static bool is_private(const char *path)
{
	return fsd_path_within(path, "/var/lib/private") ||
	       fsd_path_within(path, "/var/cache/private") ||
	       fsd_path_within(path, "/var/log/private");
}

static const char *directory_around(const struct fsd_workload *w, const struct fsd_binding *all,
				    const char *path)
{
	for (const struct fsd_binding *b = all; !b->is_left; b++)
		if (fsd_path_within(path, b->path))
			return b->path;
	return w->mountpoint;
}

static int prepare(struct fsd_workload *w, const struct fsd_binding *all, const char *left)
{
	const char *directory = directory_around(w, all, left);
	AUTO_CLOSE const int fd = fsd_path_open(directory, O_RDONLY | O_DIRECTORY);
	struct stat top, folder;

	if (fd < 0 || fstat(fd, &top) || lstat(left, &folder) || top.st_uid < DYNAMIC_MIN ||
	    (top.st_uid != NOBODY && top.st_uid == folder.st_uid))
		return 0;
	if (directory == w->mountpoint && !all->is_left)
		return fsd_step_fail(
			w, -EXDEV,
			"for the left folder %s, systemd would give the added directory %s to the unit's user: undo the setup, and give all directories at once",
			left, all->path);
	return fchown(fd, UNUSED, UNUSED)
		       ? fsd_step_fail(w, -EIO, "cannot change the owner of %s: %s", directory,
				       strerror(errno))
		       : 0;
}

int fsd_dynamic_user_prepare(struct fsd_workload *w)
{
	AUTO_FREE struct fsd_binding *all = w->engine ? NULL : fsd_layout_read(w->mountpoint);
	int rv = 0;

	for (const struct fsd_binding *b = all; !rv && b && b->path[0]; b++)
		if (b->is_left && is_private(b->path))
			rv = prepare(w, all, b->path);
	return rv;
}
