#include "cli/put.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

const char *fsd_put_why_not(int result, bool is_database)
{
	switch (-result) {
	case EPERM:
		return is_database
			       ? "the mount refuses a database of that name"
			       : "the mount refuses a file of that name, or all regular files "
				 "(--files=refuse)";
	case EROFS:
		return "this node may not write now: 'dqlitefs status' shows why, and which node is the "
		       "leader";
	case EBUSY:
	case ETXTBSY:
		return "an application has it open in the mount";
	case ENOSPC:
		return "there is no space left, or it is larger than --max-transaction (4G)";
	case EFBIG:
		return is_database ? "it is larger than --max-transaction (4G)"
				   : "it is larger than --max-file (4G)";
	case ENOTDIR:
		return "the mount has a symbolic link or a file where it had a directory: move it "
		       "aside";
	case EXDEV:
		return "another file system is mounted on the way to it";
	default:
		return strerror(-result);
	}
}

static int enter(int dir_fd, const char *name, bool create)
{
	const int flags = O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC;
	int rv = 0, fd = openat(dir_fd, name, flags);
	struct stat above, st;
	bool made = false;

	if (fd < 0 && errno == ENOENT && create) {
		made = !mkdirat(dir_fd, name, 0700);
		fd = made || errno == EEXIST ? openat(dir_fd, name, flags) : -1;
	}
	if (fd < 0)
		return -errno;
	if (fstat(dir_fd, &above) || fstat(fd, &st))
		rv = -errno;
	else if (st.st_dev != above.st_dev)
		rv = -EXDEV;
	else if (made &&
		 (fchown(fd, above.st_uid, above.st_gid) || fchmod(fd, above.st_mode & 07777)))
		rv = -errno;
	if (rv)
		close(fd);
	return rv ? rv : fd;
}

int fsd_put_place(int root_fd, const char *path, bool create, char name[NAME_MAX + 1])
{
	int fd = fcntl(root_fd, F_DUPFD_CLOEXEC, 0);

	if (fd < 0)
		return -errno;
	while (fd >= 0) {
		const size_t len = strcspn(path, "/");
		int next = -ENAMETOOLONG;

		if (len <= NAME_MAX) {
			snprintf(name, NAME_MAX + 1, "%.*s", (int)len, path);
			path += len + strspn(path + len, "/");
			if (!*path)
				break;
			next = enter(fd, name, create);
		}
		close(fd);
		fd = next;
	}
	return fd;
}

int fsd_put_begin(struct fsd_put *p, int dir_fd, const char *path, mode_t mode)
{
	const int flags = O_WRONLY | O_CLOEXEC | O_NOFOLLOW;

	*p = (struct fsd_put){.dir_fd = dir_fd, .path = path};
	p->fd = openat(dir_fd, path, flags | O_CREAT | O_EXCL, mode & 0777);
	p->made = p->fd >= 0;
	if (p->fd < 0 && errno == EEXIST)
		p->fd = openat(dir_fd, path, flags | O_TRUNC);
	return p->fd < 0 ? -errno : 0;
}

int fsd_write_all(int fd, const void *bytes, size_t len)
{
	for (size_t done = 0; done < len;) {
		ssize_t n = write(fd, (const char *)bytes + done, len - done);

		if (n < 0 && errno != EINTR)
			return -errno;
		done += n > 0 ? (size_t)n : 0;
	}
	return 0;
}

int fsd_put_write(const struct fsd_put *p, const void *bytes, size_t len)
{
	return fsd_write_all(p->fd, bytes, len);
}

#define TAKE_BACK_LOOKS 50 /* at what the mount takes back, */
#define TAKE_BACK_US 20000 /* so far apart */

/* Nothing got into it: what the mount refused when the file was closed it takes back a moment later. (An outcome may be unknown,
 * and a commit come after all: then somebody may use it by now.) */
static void remove_empty(const struct fsd_put *p)
{
	struct stat st;

	for (int i = 0; i < TAKE_BACK_LOOKS; i++) {
		if (fstatat(p->dir_fd, p->path, &st, AT_SYMLINK_NOFOLLOW))
			return;
		if (!st.st_size) {
			unlinkat(p->dir_fd, p->path, 0);
			return;
		}
		usleep(TAKE_BACK_US);
	}
}

int fsd_put_end(struct fsd_put *p, const struct stat *st, int result)
{
	const struct timespec times[2] = {st->st_atim, st->st_mtim};

	/* Before the close, so that they travel with the content and nobody waits for them. */
	if (!result && (fchmod(p->fd, st->st_mode & 0777) ||
			fchown(p->fd, st->st_uid, st->st_gid) || futimens(p->fd, times)))
		result = -errno;
	if (close(p->fd) && !result)
		result = -errno;
	if (result && p->made)
		remove_empty(p);
	return result;
}
