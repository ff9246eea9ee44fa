/* Whose the mounted directory is, and who may write there, applications decide with chown(1) and chmod(1). These are not
 * the attributes of the data directory: who owned that could go past the mount, and put links where the daemon, which is
 * root, writes files. So they are those of an empty directory beside the node's state, DATA/.dqlitefs/top, and the data
 * directory is root's alone.
 *
 * Where there is none yet the data directory tells them, once: it was made for this node, or versions before this one
 * kept them there. It is closed only when they are safe.
 */
#include "daemon/top.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "node/errmsg.h"

#define TOP "top"
#define TOP_NEW "top.new"

/* Made whole, or not at all. */
static int make(const struct fsd *fs)
{
	struct stat st;
	int fd, rv = 0;

	if (fstat(fs->data_fd, &st) || (mkdirat(fs->state_fd, TOP_NEW, 0700) && errno != EEXIST))
		return -errno;
	fd = openat(fs->state_fd, TOP_NEW, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	if (fd < 0)
		return -errno;
	/* chown() takes bits from the mode */
	if (fchown(fd, st.st_uid, st.st_gid) || fchmod(fd, st.st_mode & 07777) || fsync(fd) ||
	    renameat(fs->state_fd, TOP_NEW, fs->state_fd, TOP) || fsync(fs->state_fd))
		rv = -errno;
	close(fd);
	return rv;
}

static int open_top(const struct fsd *fs)
{
	return openat(fs->state_fd, TOP, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
}

int fsd_top_open(struct fsd *fs, char errmsg[FSD_ERRMSG_SIZE])
{
	int rv = 0;

	fs->top_fd = open_top(fs);
	if (fs->top_fd < 0 && errno == ENOENT) {
		rv = make(fs);
		fs->top_fd = rv ? -1 : open_top(fs);
	}
	if (!rv && fs->top_fd < 0)
		rv = -errno;
	if (!rv && (fchown(fs->data_fd, 0, 0) || fchmod(fs->data_fd, 0700)))
		rv = -errno;
	return rv ? fsd_fail(errmsg, rv, "cannot restrict the data directory %s to root: %s",
			     fs->data_path, strerror(-rv))
		  : 0;
}
