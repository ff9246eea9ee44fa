/* See announce.h. The announcing thread finds no regular file, and its CREATE returns the existing one. The kernel locks the
 * directory across both requests and keeps neither answer, so other programs always find the file. */
#include "ops/announce.h"

#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "core/admission.h"
#include "core/handle.h"
#include "core/inode.h"
#include "mount/numbers.h"
#include "ops/lookup.h"
#include "ops/ops.h"
#include "scope.h"

#define ALIAS_HANDLE 0 /* no real handle has this number */

static pthread_mutex_t turn = PTHREAD_MUTEX_INITIALIZER; /* no request takes it */
static _Atomic pid_t announcer;				 /* the thread that holds `turn`, or 0 */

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

static int raise_events(int dir_fd, const char *name)
{
	AUTO_CLOSE const int fd = openat(dir_fd, name, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0);

	return fd < 0 || fallocate(fd, FALLOC_FL_KEEP_SIZE, 0, 1) ? -errno : 0;
}

int fsd_announce(int top_fd, const char *const *paths, unsigned count)
{
	int error = 0;
	LOCK_SCOPE(turn);

	announcer = gettid();
	for (unsigned i = 0; i < count;) {
		AUTO_CLOSE const int dir_fd = open_parent(top_fd, paths[i]);

		do {
			const int rv =
				dir_fd < 0 ? dir_fd : raise_events(dir_fd, basename(paths[i]));

			if (rv && rv != -ENOENT && rv != -ENOTDIR && rv != -EEXIST && rv != -ESTALE)
				error = rv;
		} while (++i < count && are_siblings(paths[i - 1], paths[i]));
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

/* The replicated regular file of that name, with a reference; or NULL. */
static struct wrep_file *find_regular(struct fsd *fs, fuse_ino_t parent, const char *name)
{
	struct wrep_file *file = NULL;
	char path[FSD_PATH_SIZE];
	bool exists;

	wrep_paths_hold(fs->wrep);
	exists = !fsd_path(fs, parent, name, path) && !wrep_lookup(fs->wrep, path, &file);
	wrep_paths_let_go(fs->wrep);
	if (!exists)
		return NULL;
	if (wrep_file_kind(file) == WREP_DB && wrep_file_is_ordinary(file))
		return file;
	wrep_file_unref(file);
	return NULL;
}

void fsd_op_announced_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	struct fsd *fs = fsd_of(req);
	bool hides = false;

	if (is_announcement(req) && fsd_enter_as(fs, req, false)) {
		struct wrep_file *file = find_regular(fs, parent, name);

		hides = file;
		wrep_file_unref(file);
		fsd_leave(fs);
	}
	if (hides)
		fuse_reply_err(req, ENOENT);
	else
		fsd_op_lookup(req, parent, name);
}

/* A node ID that stands for nothing. The next lookup replaces it. */
static void reply_alias(struct fsd *fs, fuse_req_t req, struct stat st)
{
	const struct fuse_entry_param entry = {.ino = fsd_numbers_next(fs->numbers, false),
					       .attr = st,
					       .attr_timeout = FSD_KEPT_S};
	struct fuse_file_info fi = {.fh = ALIAS_HANDLE};

	fsd_fi_set_noflush(&fi, true);
	fuse_reply_create(req, &entry, &fi);
}

/* walrepl does not learn of the handle. Returns 0 after a reply, or -errno. */
static int reply_created(struct fsd *fs, fuse_req_t req, struct fsd_inode *inode, int flags)
{
	struct fuse_file_info fi = {0};
	struct fsd_handle *handle;
	struct stat st;

	if (fsd_inode_attr(inode, &st) || !S_ISREG(st.st_mode))
		return -ENOENT;
	/* CREATE must not return an inode that the kernel knows (core/size.h). */
	if (fsd_inode_is_looked_up(fs, inode) || st.st_nlink > 1) {
		reply_alias(fs, req, st);
		return 0;
	}
	handle = fsd_handle_new(fs, FSD_BY_APPLIER, flags);
	if (!handle)
		return -ENOMEM;
	handle->inode = fsd_inode_find(fs, inode->id);
	fsd_handle_describe(handle, &fi);
	if (fsd_entry_reply(fs, req, inode, &fi))
		fsd_size_close(fs, handle, NULL);
	return 0;
}

void fsd_op_announced_create(fuse_req_t req, fuse_ino_t parent, const char *name, mode_t mode,
			     struct fuse_file_info *fi)
{
	struct fsd *fs = fsd_of(req);
	struct fsd_inode *inode;
	struct wrep_file *file;
	int rv;

	if (!is_announcement(req)) {
		fsd_op_create(req, parent, name, mode, fi);
		return;
	}
	if (!fsd_enter(fs, req))
		return;
	file = find_regular(fs, parent, name);
	rv = file ? -ENOMEM : -ENOENT;
	inode = file ? fsd_inode_of(fs, file) : NULL;
	if (inode) {
		rv = reply_created(fs, req, inode, fi->flags);
		fsd_inode_unref(fs, inode);
	}
	if (rv)
		fuse_reply_err(req, -rv);
	fsd_leave(fs);
}

void fsd_op_announced_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t off, off_t len,
				struct fuse_file_info *fi)
{
	if (is_announcement(req) || fi->fh == ALIAS_HANDLE)
		fuse_reply_err(req, 0);
	else
		fsd_op_fallocate(req, ino, mode, off, len, fi);
}

void fsd_op_announced_flush(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	if (fi->fh == ALIAS_HANDLE)
		fuse_reply_err(req, 0);
	else
		fsd_op_locked_flush(req, ino, fi);
}

void fsd_op_announced_release(fuse_req_t req, fuse_ino_t ino, struct fuse_file_info *fi)
{
	if (fi->fh == ALIAS_HANDLE)
		fuse_reply_err(req, 0);
	else
		fsd_op_locked_release(req, ino, fi);
}
