/* See old_copy.h. Each entry is renamed, so the move needs no space, and a crash loses nothing. */
#include "cli/old_copy.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "backup/tree/walk.h"
#include "base/paths.h"
#include "client/cli.h"
#include "mount/beneath.h"
#include "scope.h"

#define ASIDE_SIZE (PATH_MAX + 32)
#define STAYS "an application that starts while nothing is mounted would use the old files"

struct move {
	int from_fd, to_fd;
};

static int move_entry(void *arg, const char *name)
{
	const struct move *move = arg;

	if (!strcmp(name, "lost+found"))
		return 0;
	return renameat(move->from_fd, name, move->to_fd, name) ? -errno : 0;
}

/* Makes a directory beside the mount point, in `parent_fd`, and puts its path into `aside`. A descriptor, or -errno. */
static int make_aside(int parent_fd, const char *mountpoint, char aside[ASIDE_SIZE])
{
	const char *name = aside + (strrchr(mountpoint, '/') + 1 - mountpoint);
	AUTO_CLOSE int fd = -1;
	struct stat st;

	snprintf(aside, ASIDE_SIZE, "%s.before-import", mountpoint);
	for (unsigned number = 2; mkdirat(parent_fd, name, 0700); number++) {
		if (errno != EEXIST)
			return -errno;
		snprintf(aside, ASIDE_SIZE, "%s.before-import.%u", mountpoint, number);
	}
	fd = openat(parent_fd, name, FSD_OPEN_DIRECTORY);
	if (fd < 0 || fstat(fd, &st) || fsync(parent_fd))
		return -errno;
	/* The parent's owner may have put a directory of their own in its place. */
	return st.st_uid == geteuid() ? TAKE_FD(fd) : -EPERM;
}

static int move_aside(int beneath_fd, const char *mountpoint, char aside[ASIDE_SIZE])
{
	/* By its path, the parent would be on another mount than `beneath_fd`, and no rename crosses mounts. */
	AUTO_CLOSE const int parent_fd = openat(beneath_fd, "..", FSD_OPEN_DIRECTORY);
	AUTO_CLOSE const int to_fd =
		parent_fd < 0 ? -errno : make_aside(parent_fd, mountpoint, aside);
	int rv;

	if (to_fd < 0) {
		aside[0] = '\0';
		return to_fd;
	}
	rv = fsd_each_name(beneath_fd, move_entry, &(struct move){beneath_fd, to_fd});
	if (!rv && (fsync(to_fd) || fsync(beneath_fd)))
		rv = -errno;
	if (rv && !unlinkat(parent_fd, strrchr(aside, '/') + 1, AT_REMOVEDIR))
		aside[0] = '\0';
	return rv;
}

void fsd_old_copy_retire(const char *dir, const char *mountpoint, bool is_complete)
{
	char path[PATH_MAX], aside[ASIDE_SIZE] = "", names[256];
	const bool is_in_place = !fsd_path_resolve(dir, path) && !strcmp(path, mountpoint);
	AUTO_CLOSE const int fd = is_in_place ? fsd_beneath_open(mountpoint) : -1;
	int rv;

	if (fd < 0 || fsd_beneath_names(fd, names, sizeof(names)) <= 0)
		return;
	if (!is_complete) {
		fsd_complain("nothing was moved from beneath the mount, so " STAYS
			     ": import what was left out, or, if the mount has all that you need, "
			     "unmount and move them out of %s",
			     mountpoint);
		return;
	}
	rv = move_aside(fd, mountpoint, aside);
	if (rv) {
		fsd_complain("cannot move everything from beneath the mount (%s), so " STAYS
			     ": unmount, and move them out of %s%s%s",
			     strerror(-rv), mountpoint, aside[0] ? "; some are already in " : "",
			     aside);
		return;
	}
	fsd_complain("moved the old files aside to %s: delete it when you no longer need them",
		     aside);
	rv = fsd_beneath_protect_if_wanted(fd);
	if (rv)
		fsd_complain("%s cannot be protected (%s): start the application after the mount",
			     mountpoint, strerror(-rv));
}
