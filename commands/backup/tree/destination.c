#include "backup/tree/destination.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include "base/identity.h"
#include "base/paths.h"
#include "client/bindings.h"
#include "client/cli.h"
#include "client/safe_path.h"
#include "scope.h"

#define DIRECTORY (O_RDONLY | O_DIRECTORY | O_CLOEXEC)

static bool is_same(const struct stat *a, const struct stat *b)
{
	return a->st_dev == b->st_dev && a->st_ino == b->st_ino;
}

/* Does `test` hold for the directory, or for one above it? */
static bool any_ancestor(int dir_fd, bool (*test)(int fd, const void *arg), const void *arg)
{
	AUTO_CLOSE int fd = openat(dir_fd, ".", O_PATH | O_CLOEXEC);
	bool found = false, at_top = false;

	while (fd >= 0 && !found && !at_top) {
		const int parent = openat(fd, "..", O_PATH | O_CLOEXEC);
		struct stat here, above;

		found = test(fd, arg);
		at_top = parent < 0 || fstat(fd, &here) || fstat(parent, &above) ||
			 is_same(&here, &above);
		close(fd);
		fd = parent;
	}
	return found;
}

bool fsd_is_data_directory(int dir_fd)
{
	struct stat st;

	if (fstatat(dir_fd, FSD_STATE_DIR, &st, AT_SYMLINK_NOFOLLOW) || !S_ISDIR(st.st_mode))
		return false;
	/* Only root may look inside. */
	return !fstatat(dir_fd, FSD_STATE_DIR "/" FSD_NODE_FILE, &st, AT_SYMLINK_NOFOLLOW) ||
	       errno == EACCES;
}

static bool is_data_directory(int fd, const void *unused)
{
	(void)unused;
	return fsd_is_data_directory(fd);
}

static bool is_that(int fd, const void *that)
{
	struct stat st;

	return !fstat(fd, &st) && is_same(&st, that);
}

bool fsd_directory_is_within(int dir_fd, const char *path)
{
	struct stat that;

	return !stat(path, &that) && any_ancestor(dir_fd, is_that, &that);
}

static bool is_in_mount(int fd, const struct fsd_mountinfo *mount)
{
	struct stat st;

	return !fstat(fd, &st) && st.st_dev == makedev(0, mount->device);
}

bool fsd_directory_is_in_a_mount(int dir_fd)
{
	char link[32], path[PATH_MAX] = "", *slash;
	struct fsd_mountinfo mount;

	snprintf(link, sizeof(link), "/proc/self/fd/%d", dir_fd);
	if (readlink(link, path, sizeof(path) - 1) < 0)
		return false;
	for (; (slash = strrchr(path, '/')); *slash = '\0')
		if (!fsd_mountinfo_at(path, &mount) && is_in_mount(dir_fd, &mount))
			return !strcmp(mount.fstype, FSD_FSTYPE);
	return false;
}

int fsd_destination_check(int dir_fd, const char *shown, const struct fsd_mountinfo *source)
{
	if (source && is_in_mount(dir_fd, source)) {
		fsd_complain("%s is in the mount: give a path outside of it", shown);
		return -EINVAL;
	}
	if (any_ancestor(dir_fd, is_data_directory, NULL)) {
		fsd_complain(
			"%s is in a node's data directory, which only its daemon may write to: "
			"give a path outside of it",
			shown);
		return -EINVAL;
	}
	return 0;
}

int fsd_parent_open(const char *path, char name[NAME_MAX + 1])
{
	char parent[PATH_MAX];
	size_t len = strlen(path);
	char *slash;

	while (len > 1 && path[len - 1] == '/')
		len--;
	if (len >= sizeof(parent))
		return -ENAMETOOLONG;
	snprintf(parent, sizeof(parent), "%.*s", (int)len, path);
	slash = strrchr(parent, '/');
	if (snprintf(name, NAME_MAX + 1, "%s", slash ? slash + 1 : parent) > NAME_MAX)
		return -ENAMETOOLONG;
	if (slash)
		slash[1] = '\0';
	return fsd_safe_path_open(slash ? parent : ".", NULL);
}

int fsd_nearest_directory_open(const char *path, char missing[PATH_MAX])
{
	char resolved[PATH_MAX], above[PATH_MAX], *slash;
	int fd = fsd_path_resolve(path, resolved);

	if (fd)
		return fd;
	memcpy(above, resolved, sizeof(above));
	while ((fd = open(*above ? above : "/", DIRECTORY)) < 0 && errno == ENOENT &&
	       (slash = strrchr(above, '/')))
		*slash = '\0';
	if (fd < 0)
		return -errno;
	snprintf(missing, PATH_MAX, "%s", resolved + strlen(above));
	return fd;
}

/* Makes the directories on the path `missing` beneath `dir_fd`, the last one with `mode`. Returns a descriptor of that, or -errno. */
static int make_directories(int dir_fd, char *missing, mode_t mode)
{
	int fd = openat(dir_fd, ".", DIRECTORY);
	char *rest;

	fd = fd < 0 ? -errno : fd;
	for (const char *name = strtok_r(missing, "/", &rest); name && fd >= 0;
	     name = strtok_r(NULL, "/", &rest)) {
		AUTO_CLOSE const int parent = fd;

		if ((mkdirat(parent, name, *rest ? 0755 : mode) && errno != EEXIST) ||
		    (fsync(parent) && errno != EINVAL))
			return -errno;
		fd = openat(parent, name, DIRECTORY | O_NOFOLLOW);
		fd = fd < 0 ? -errno : fd;
	}
	return fd;
}

/* Like fsd_nearest_directory_open(), but refuses the links that fsd_safe_path_open() refuses. A dangling link gives -ENOENT. */
static int open_nearest_safely(const char *path, char missing[PATH_MAX])
{
	AUTO_CLOSE const int safe_fd = fsd_safe_path_open(path, missing);
	AUTO_CLOSE int fd = safe_fd < 0 ? safe_fd : fsd_nearest_directory_open(path, missing);
	struct stat safe;

	if (fd < 0)
		return fd;
	return !fstat(safe_fd, &safe) && is_that(fd, &safe) ? TAKE_FD(fd) : -ENOENT;
}

/* Creates the directory `path` with its missing parents. Returns a descriptor, or -errno after an error message. */
static int create_directory(const char *path, mode_t mode, const struct fsd_mountinfo *source)
{
	char missing[PATH_MAX];
	AUTO_CLOSE const int parent = open_nearest_safely(path, missing);
	int fd;

	if (parent >= 0 && fsd_destination_check(parent, path, source))
		return -EINVAL;
	fd = parent < 0 ? parent : make_directories(parent, missing, mode);
	if (fd < 0)
		fsd_complain("cannot make the directory %s: %s: give another path", path,
			     strerror(-fd));
	return fd;
}

int fsd_destination_open(const char *path, mode_t mode, const struct fsd_mountinfo *source)
{
	AUTO_CLOSE int fd = fsd_safe_path_open(path, NULL);

	if (fd == -ENOENT) {
		fd = create_directory(path, mode, source);
	} else if (fd < 0) {
		fsd_complain("cannot use the directory %s: %s: give another path", path,
			     strerror(-fd));
	}
	return fd >= 0 && fsd_destination_check(fd, path, source) ? -EINVAL : TAKE_FD(fd);
}

int fsd_mount_root_open(const struct fsd_mountinfo *mount)
{
	fsd_bindings_uncover(mount->mountpoint);

	const int fd = open(mount->mountpoint, DIRECTORY);
	const int error = fd < 0 ? errno : 0;

	if (error) {
		fsd_complain("cannot open %s: %s", mount->mountpoint, strerror(error));
		return -error;
	}
	if (is_in_mount(fd, mount))
		return fd;
	close(fd);
	fsd_complain("%s no longer leads to the dqlitefs mount: check the path, and try again",
		     mount->mountpoint);
	return -ESTALE;
}
