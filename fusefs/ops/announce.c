/* See announce.h. The announcing thread finds no regular file, and its CREATE returns the existing one. The kernel locks the
 * directory across both requests and keeps neither answer, so other programs always find the file.
 *
 * A file that the kernel knows already is only opened. Hiding it would detach its name from descriptors and mounts. */
#include "ops/announce.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "ops/lookup.h"
#include "ops/ops.h"
#include "scope.h"

static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER; /* no request takes it */
static _Atomic pid_t announcer;				 /* the thread that holds `turn`, or 0 */
static _Atomic mode_t creating;				 /* the type that it is creating, or 0 */

/* ---- the calls ---------------------------------------------------------------------------------- */

/* Opens the directory that `path` is in, and follows no symbolic link. Returns a descriptor or -errno. */
static int open_parent(int top_fd, const char *path)
{
	int fd = fcntl(top_fd, F_DUPFD_CLOEXEC, 0);
	char name[NAME_MAX + 1];

	if (fd < 0)
		return -errno;
	for (const char *slash; (slash = strchr(path, '/')); path = slash + 1) {
		AUTO_CLOSE const int above_fd = fd;

		(void)snprintf(name, sizeof name, "%.*s", (int)(slash - path), path);
		fd = openat(above_fd, name, O_PATH | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
		if (fd < 0)
			return -errno;
	}
	return fd;
}

static bool are_siblings(const char *path, const char *other)
{
	const ptrdiff_t len = basename(path) - path;

	return len == basename(other) - other && !memcmp(path, other, (size_t)len);
}

/* Creates `name`, or opens the regular file that has it. Returns a descriptor or -errno. */
static int create_or_open(int dir_fd, const char *name)
{
	const int flags = O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC;
	struct stat dir, st;
	int fd;

	creating = S_IFREG;
	fd = openat(dir_fd, name, flags | O_CREAT | O_EXCL, 0);
	creating = 0;
	if (fd >= 0)
		return fd;
	if (errno != EEXIST || fstat(dir_fd, &dir) ||
	    fstatat(dir_fd, name, &st, AT_SYMLINK_NOFOLLOW))
		return -errno;
	if (!S_ISREG(st.st_mode) || st.st_dev != dir.st_dev)
		return -ENOENT;
	fd = openat(dir_fd, name, flags);
	return fd < 0 ? -errno : fd;
}

static int raise_events(int dir_fd, const char *name)
{
	AUTO_CLOSE const int fd = create_or_open(dir_fd, name);

	if (fd < 0)
		return fd;
	return fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, 1) ? -errno : 0;
}

static int make_again(int dir_fd, const char *name)
{
	int rv;

	creating = S_IFDIR;
	rv = mkdirat(dir_fd, name, 0) && errno != EEXIST ? -errno : 0;
	creating = 0;
	return rv;
}

int fsd_announce(int top_fd, const struct fsd_new_name *names, unsigned count)
{
	int error = 0;
	LOCK_SCOPE(turn);

	announcer = gettid();
	for (unsigned i = 0; i < count;) {
		AUTO_CLOSE const int dir_fd = open_parent(top_fd, names[i].path);

		do {
			const char *name = basename(names[i].path);
			const int rv = dir_fd < 0	       ? dir_fd
				       : names[i].is_directory ? make_again(dir_fd, name)
							       : raise_events(dir_fd, name);

			if (rv && rv != -ENOENT && rv != -ENOTDIR && rv != -ESTALE)
				error = rv;
		} while (++i < count && are_siblings(names[i - 1].path, names[i].path));
	}
	announcer = 0;
	return error;
}

/* ---- their requests ----------------------------------------------------------------------------- */

static bool is_announcement(fuse_req_t req)
{
	const pid_t tid = announcer;

	return tid && tid == fuse_req_ctx(req)->pid;
}

static bool is_regular(struct wrep_file *file)
{
	return file && wrep_file_kind(file) == WREP_DB && wrep_file_is_ordinary(file);
}

/* The directory or replicated regular file of that name, as the announcing thread is creating one, with a reference. NULL if
 * there is none, or the kernel may know it: CREATE must not return such a file (core/size.h). */
static struct fsd_inode *find_unknown(struct fsd *fs, fuse_ino_t parent, const char *name)
{
	struct wrep_file *file = NULL;
	struct wrep_dir *dir = NULL;
	char path[FSD_PATH_SIZE];
	struct fsd_inode *inode;
	struct stat st;
	bool exists;

	wrep_paths_hold(fs->wrep);
	exists = !fsd_path(fs, parent, name, path) &&
		 !(creating == S_IFDIR ? wrep_dir_lookup(fs->wrep, path, &dir)
				       : wrep_lookup(fs->wrep, path, &file));
	wrep_paths_let_go(fs->wrep);
	inode = !exists ? NULL : dir ? fsd_inode_of_dir(fs, dir) : fsd_inode_of(fs, file);
	if (!inode || ((dir || (is_regular(inode->file) && !fsd_inode_attr(inode, &st) &&
				S_ISREG(st.st_mode) && st.st_nlink == 1)) &&
		       !fsd_inode_is_looked_up(fs, inode)))
		return inode;
	fsd_inode_unref(fs, inode);
	return NULL;
}

void fsd_op_announced_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct fsd *fs = fsd_of(req);
	bool hides = false;

	if (is_announcement(req) && creating && fsd_enter_as(fs, req, false)) {
		struct fsd_inode *inode = find_unknown(fs, parent, name);

		hides = inode;
		if (inode)
			fsd_inode_unref(fs, inode);
		fsd_leave(fs);
	}
	if (hides)
		fuse_reply_err(req, ENOENT);
	else
		fsd_op_lookup(req, parent, name);
}

/* Answers an open or a creation with a handle that walrepl does not learn of. Takes the reference to `inode`. */
static void reply_opened(fuse_req_t req, struct fsd_inode *inode, int flags)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_handle *handle = fsd_handle_new(fs, FSD_BY_APPLIER, flags);
	struct fuse_file_info fi = {0};

	if (handle) {
		handle->inode = fsd_inode_find(fs, inode->id);
		fsd_handle_describe(handle, &fi);
		if (flags & O_CREAT ? fsd_entry_reply(fs, req, inode, &fi)
				    : fuse_reply_open(req, &fi))
			fsd_size_close(fs, handle, NULL);
	} else {
		fuse_reply_err(req, ENOMEM);
	}
	fsd_inode_unref(fs, inode);
}

void fsd_op_announced_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
			     struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_inode *inode;

	if (!is_announcement(req)) {
		fsd_op_create(req, parent, name, mode, fi);
		return;
	}
	if (!fsd_enter(fs, req))
		return;
	inode = find_unknown(fs, parent, name);
	if (inode)
		reply_opened(req, inode, fi->flags);
	else
		fuse_reply_err(req, EEXIST);
	fsd_leave(fs);
}

void fsd_op_announced_mkdir(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_inode *inode;

	if (!is_announcement(req)) {
		fsd_op_mkdir(req, parent, name, mode);
		return;
	}
	if (!fsd_enter(fs, req))
		return;
	inode = find_unknown(fs, parent, name);
	if (inode) {
		fsd_entry_reply(fs, req, inode, NULL);
		fsd_inode_unref(fs, inode);
	} else {
		fuse_reply_err(req, EEXIST);
	}
	fsd_leave(fs);
}

void fsd_op_announced_open(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_inode *inode;

	if (!is_announcement(req)) {
		fsd_op_open(req, ino, fi);
		return;
	}
	if (!fsd_enter(fs, req))
		return;
	inode = fsd_inode_find(fs, ino);
	if (inode && is_regular(inode->file)) {
		reply_opened(req, inode, fi->flags);
	} else {
		fuse_reply_err(req, ENOENT);
		if (inode)
			fsd_inode_unref(fs, inode);
	}
	fsd_leave(fs);
}

void fsd_op_announced_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
				struct fuse_file_info *fi)
{
	if (is_announcement(req))
		fuse_reply_err(req, 0);
	else
		fsd_op_fallocate(req, ino, mode, off, len, fi);
}
