/* See bindings.h. The application may own the directories on the way, so no path is followed over a symbolic link. */
#include "client/bindings.h"

#include <dirent.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mount.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include "base/instance.h"
#include "base/paths.h"
#include "base/selinux.h"
#include "client/layout.h"
#include "client/sources.h"
#include "mount/beneath.h"
#include "mount/mountinfo.h"
#include "mount/syscalls.h"
#include "scope.h"

#define LOCKS "/run/dqlitefs-bindings"
#define PLACE (O_PATH | O_DIRECTORY)

/* Takes the lock of the mount point's binds. Returns the descriptor that holds it, or -1. */
static int take_lock(const char *mountpoint)
{
	char path[FSD_UNITS_INSTANCE_SIZE + sizeof(LOCKS)];
	int fd;

	mkdir(LOCKS, 0700);
	snprintf(path, sizeof(path), LOCKS "/%s", FSD_UNITS_INSTANCE(mountpoint));
	fd = open(path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
	if (fd >= 0)
		TEMP_FAILURE_RETRY(flock(fd, LOCK_EX));
	return fd;
}

/* Opens `path` without following a symbolic link. A descriptor, or -errno. */
static int open_exactly(const char *path, int flags)
{
	const int fd = fsd_path_open(path, flags);

	return fd < 0 ? -errno : fd;
}

static bool is_ours(const char *path, struct fsd_mountinfo *out)
{
	return !fsd_mountinfo_at(path, out) && !strcmp(out->fstype, FSD_FSTYPE);
}

/* ---- one bind ----------------------------------------------------------------------------------- */

static const char *parent_of(const char *path, char out[PATH_MAX])
{
	snprintf(out, PATH_MAX, "%.*s", MAX((int)(strrchr(path, '/') - path), 1), path);
	return out;
}

static int unmount_exactly(const char *path, int flags)
{
	AUTO_CLOSE const int above = open_exactly(parent_of(path, (char[PATH_MAX]){0}), PLACE);
	char name[NAME_MAX + 32];

	if (above < 0)
		return above;
	snprintf(name, sizeof(name), "/proc/self/fd/%d/%s", above, basename(path));
	return umount2(name, flags | UMOUNT_NOFOLLOW) ? -errno : 0;
}

static int unbind(const struct fsd_binding *b, int flags)
{
	struct fsd_mountinfo top;
	int rv = 0;

	while (!rv && b->is_ready &&
	       (b->is_left ? !fsd_mountinfo_at(b->path, &top) : is_ours(b->path, &top)))
		rv = unmount_exactly(b->path, flags);
	return rv;
}

/* Creates a missing `path` in one step, with the owner and mode of `model`, or else of its parent. */
static int make_like(const char *path, const char *model)
{
	AUTO_CLOSE const int above = open_exactly(parent_of(path, (char[PATH_MAX]){0}), PLACE);
	AUTO_CLOSE int fd = -1;
	struct stat st;

	if (above < 0)
		return above;
	if (!lstat(path, &st))
		return 0;
	if ((lstat(model, &st) && fstat(above, &st)) ||
	    (mkdirat(above, FSD_LAYOUT_DRAFT, 0700) && errno != EEXIST))
		return -errno;
	fd = openat(above, FSD_LAYOUT_DRAFT, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
	/* The owner of the parent can give that name to a directory of root, to get its files. */
	if (fd >= 0 && fsd_beneath_names(fd, (char[NAME_MAX]){0}, NAME_MAX))
		return -EEXIST;
	fsd_selinux_copy_label(model, fd);
	if (fd < 0 || fchown(fd, st.st_uid, st.st_gid) || fchmod(fd, st.st_mode & ALLPERMS) ||
	    renameat(above, FSD_LAYOUT_DRAFT, above, basename(path)))
		return -errno;
	return 0;
}

static int make_both_ends(const struct fsd_binding *left)
{
	const char *folder = parent_of(left->source, (char[PATH_MAX]){0});
	AUTO_CLOSE const int above = open_exactly(parent_of(folder, (char[PATH_MAX]){0}), PLACE);
	const int rv = above < 0 ? above : make_like(left->path, left->source);

	mkdirat(above, basename(folder), 0700);
	return rv ? rv : make_like(left->source, left->path);
}

static bool leads_to(const char *path, int source_fd)
{
	struct statx is, wanted;

	return !statx(AT_FDCWD, path, AT_STATX_DONT_SYNC | AT_SYMLINK_NOFOLLOW, STATX_INO, &is) &&
	       !statx(source_fd, "", AT_STATX_DONT_SYNC | AT_EMPTY_PATH, STATX_INO, &wanted) &&
	       is.stx_ino == wanted.stx_ino && is.stx_dev_major == wanted.stx_dev_major &&
	       is.stx_dev_minor == wanted.stx_dev_minor;
}

/* Binds with a peer group of its own, so that the bind passes its left folders to sandboxes, but not to the
 * mount. It has to leave the mount's group before it is attached, because running sandboxes get their copies
 * at that moment. -ENOSYS before Linux 5.12, and -EPERM under some filters of system calls. */
static int attach_privately(int source_fd, int fd)
{
	const uint64_t attributes[4] = {
		[2] = MS_PRIVATE}; /* struct mount_attr, with `propagation` */
	AUTO_CLOSE const int tree =
		open_tree(source_fd, "", OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC | AT_EMPTY_PATH);

	if (tree < 0 ||
	    syscall(SYS_mount_setattr, tree, "", AT_EMPTY_PATH, attributes, sizeof(attributes)))
		return -errno;
	return move_mount(tree, "", fd, "", MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_EMPTY_PATH)
		       ? -errno
		       : 0;
}

static int attach_plainly(int source_fd, int fd)
{
	char from[32], to[32];

	snprintf(from, sizeof(from), "/proc/self/fd/%d", source_fd);
	snprintf(to, sizeof(to), "/proc/self/fd/%d", fd);
	return mount(from, to, NULL, MS_BIND, NULL) ? -errno : 0;
}

static int attach(const struct fsd_binding *b, int source_fd)
{
	AUTO_CLOSE const int fd =
		open_exactly(b->path, b->is_left ? PLACE : O_RDONLY | O_DIRECTORY);
	int rv;

	if (fd < 0)
		return fd;
	if (b->is_left)
		return attach_plainly(source_fd, fd);
	if (!fsd_path_is_empty(b->path))
		return -ENOTEMPTY;
	fsd_beneath_protect(fd);
	rv = attach_privately(source_fd, fd);
	if (rv == -ENOSYS || rv == -EPERM) {
		rv = attach_plainly(source_fd, fd);
		if (!rv && mount(NULL, b->path, NULL, MS_PRIVATE, NULL))
			rv = -errno;
	}
	return !rv && mount(NULL, b->path, NULL, MS_SHARED, NULL) ? -errno : rv;
}

static int bind_one(const struct fsd_binding *b)
{
	int rv = b->is_left ? make_both_ends(b) : 0;
	AUTO_CLOSE const int source_fd = rv ? rv : fsd_sources_open(b);

	if (source_fd < 0)
		return source_fd;
	if (leads_to(b->path, source_fd))
		return 0;
	rv = unbind(b, MNT_DETACH);
	return rv ? rv : attach(b, source_fd);
}

static int explain(const struct fsd_binding *b, int rv, char error[FSD_ERRMSG_SIZE])
{
	const bool is_passing = fsd_path_error_is_dead(-rv) || rv == -EAGAIN || rv == -EIO ||
				rv == -ETIMEDOUT || rv == -EROFS;

	if (rv == FSD_SOURCES_REFUSED)
		return fsd_fail(error, -EXDEV, FSD_SOURCES_REFUSAL,
				parent_of(b->source, (char[PATH_MAX]){0}), b->path);
	if (rv == -EEXIST)
		return fsd_fail(error, -EXDEV,
				"cannot create %s, because a folder " FSD_LAYOUT_DRAFT
				" beside it has files: move that away",
				b->path);
	if (rv == -ENOTEMPTY)
		return fsd_fail(
			error, -EXDEV,
			"%s has files of this machine instead of the cluster's: move them away",
			b->path);
	return fsd_fail(error, is_passing ? -EAGAIN : -EXDEV, "cannot bind %s to %s (%s)%s",
			b->source, b->path, strerror(-rv),
			is_passing ? "" : ": both must be directories, so restore or create them");
}

/* ---- all of them -------------------------------------------------------------------------------- */

static int bind_all(const char *mountpoint, const struct fsd_binding *all,
		    char error[FSD_ERRMSG_SIZE])
{
	struct fsd_mountinfo whole;
	int unfinished = 0;

	if (!is_ours(mountpoint, &whole))
		return fsd_fail(error, -EAGAIN, "%s is not mounted: start its node", mountpoint);
	for (const struct fsd_binding *b = all; b->path[0]; b++) {
		const int rv = b->is_ready ? bind_one(b) : 0;

		if (rv)
			return explain(b, rv, error);
		if (!b->is_ready)
			unfinished =
				fsd_fail(error, -EXDEV,
					 "setup has not finished with %s: run 'dqlitefs setup %s'",
					 b->path, FSD_SHELL_WORD(mountpoint));
	}
	return unfinished;
}

static bool is_known(const struct fsd_binding *all, const char *name)
{
	for (const struct fsd_binding *b = all; b && b->path[0]; b++)
		if (!b->is_left && !strcmp(basename(b->source), name))
			return true;
	return !strcmp(name, ".") || !strcmp(name, "..") || strstr(name, FSD_LAYOUT_DRAFT);
}

int fsd_bindings_check_known(const char *mountpoint, char error[FSD_ERRMSG_SIZE])
{
	AUTO_FREE struct fsd_binding *all = fsd_layout_read(mountpoint);
	AUTO_CLOSEDIR DIR *folder = NULL;
	struct fsd_mountinfo whole;
	char path[PATH_MAX + NAME_MAX];

	if (!is_ours(mountpoint, &whole))
		return 0;
	/* This reads the data directory, so an application with one directory never waits for its daemon here. */
	snprintf(path, sizeof(path), "%s/%s", whole.source, fsd_layout_folder(mountpoint));
	folder = fdopendir(open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC));
	for (const struct dirent *entry; folder && (entry = readdir(folder));)
		if (!is_known(all, entry->d_name))
			return fsd_fail(
				error, -EXDEV,
				"this machine lacks the cluster's directory %s: pass it a current invitation, or give setup that path with --directory",
				entry->d_name);
	return 0;
}

int fsd_bindings_ensure(const char *mountpoint, char error[FSD_ERRMSG_SIZE])
{
	AUTO_FREE struct fsd_binding *all = fsd_layout_read(mountpoint);
	AUTO_CLOSE const int lock_fd = all && all->path[0] ? take_lock(mountpoint) : -1;
	int rv = 0;

	if (!all)
		return fsd_fail(error, -EAGAIN, "out of memory");
	if (all->path[0])
		rv = bind_all(mountpoint, all, error);
	return rv ? rv : fsd_bindings_check_known(mountpoint, error);
}

/* Unbinds in reverse order. A left folder in a dead mount is out of reach, but is detached together with that. */
static int unbind_all(const struct fsd_binding *all, int flags)
{
	size_t count = 0;

	while (all[count].path[0])
		count++;
	while (count--) {
		const int rv = unbind(&all[count], flags);

		if (rv && !(flags & MNT_DETACH))
			return rv;
	}
	return 0;
}

int fsd_bindings_unmount(const char *mountpoint)
{
	AUTO_FREE struct fsd_binding *all = fsd_layout_read(mountpoint);
	AUTO_CLOSE const int lock_fd = all && all->path[0] ? take_lock(mountpoint) : -1;
	int rv = all ? unbind_all(all, 0) : -ENOMEM;
	char unused[FSD_ERRMSG_SIZE];

	if (!rv && umount2(mountpoint, UMOUNT_NOFOLLOW))
		rv = -errno;
	if (rv && lock_fd >= 0)
		bind_all(mountpoint, all, unused);
	return rv;
}

void fsd_bindings_detach(const char *mountpoint)
{
	AUTO_FREE struct fsd_binding *all = fsd_layout_read(mountpoint);

	if (all)
		unbind_all(all, MNT_DETACH);
}

bool fsd_bindings_cover(const char *mountpoint)
{
	AUTO_FREE struct fsd_binding *all = fsd_layout_read(mountpoint);

	for (const struct fsd_binding *b = all; b && b->path[0]; b++)
		if (b->is_ready && fsd_path_within(b->path, mountpoint))
			return true;
	return false;
}

void fsd_bindings_uncover(const char *mountpoint)
{
	AUTO_FREE struct fsd_binding *all = fsd_layout_read(mountpoint);

	if (!fsd_bindings_cover(mountpoint) || unshare(CLONE_NEWNS) ||
	    mount(NULL, "/", NULL, MS_REC | MS_SLAVE, NULL))
		return;
	for (const struct fsd_binding *b = all; b && b->path[0]; b++)
		if (fsd_path_within(b->path, mountpoint))
			unbind(b, MNT_DETACH);
}
