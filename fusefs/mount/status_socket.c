/* The kernel connects a client to the socket that is bound to the inode at the end of a path. The daemon therefore
 * calls bind(2) on its own mount, answers the LOOKUP with ENOENT and the MKNOD with a fixed inode number. Every later
 * LOOKUP returns that inode.
 *
 * connect(2) needs write permission. The socket has the owner and group of the top directory, and is writable for each
 * class of users that may read that directory. The kernel thus admits exactly those who may list the mount.
 */
#include "mount/status_socket.h"

#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>
#include "base/log.h"
#include "base/owners.h"
#include "mount/clone.h"

#ifndef SO_PASSRIGHTS
#define SO_PASSRIGHTS 83 /* Linux 6.16 */
#endif

#define BACKLOG 128
/* A LOOKUP would wait for the lock of the top directory, which a pending mkdir or create holds. */
#define NAME_TIMEOUT_S (100.0 * 365 * 24 * 3600)

static int listen_in(int dir_fd)
{
	struct sockaddr_un address = {.sun_family = AF_UNIX};
	const int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
	const int off = 0;
	int rv;

	if (fd < 0)
		return -errno;
	/* The daemon would have to close the descriptors that a client sends, and closing can block. */
	setsockopt(fd, SOL_SOCKET, SO_PASSRIGHTS, &off, sizeof(off));
	snprintf(address.sun_path, sizeof(address.sun_path), "/proc/self/fd/%d/%s", dir_fd,
		 FSD_STATUS_SOCKET);
	if (!bind(fd, (struct sockaddr *)&address, sizeof(address)) && !listen(fd, BACKLOG))
		return fd;
	rv = -errno;
	close(fd);
	return rv;
}

void fsd_status_socket_open(struct fsd *fs)
{
	const int dir_fd = fsd_clone_dir(fs->clone);
	const int fd = dir_fd < 0 ? dir_fd : listen_in(dir_fd);

	if (dir_fd >= 0)
		close(dir_fd);
	if (fd < 0)
		fsd_log('W',
			"cannot create the status socket, so only root can query this node "
			"error=\"%s\"",
			strerror(-fd));
	else
		fs->status_fd = fd;
}

void fsd_status_socket_close(struct fsd *fs)
{
	if (fs->status_fd >= 0)
		close(fs->status_fd);
	fs->status_fd = -1;
}

static int attributes(fuse_req_t req, struct stat *st)
{
	const struct fsd *fs = fuse_req_userdata(req);
	struct stat top;

	if (fstat(fs->top_fd, &top))
		return -errno;
	*st = (struct stat){.st_ino = FSD_STATUS_SOCKET_ID,
			    .st_mode = S_IFSOCK | (top.st_mode & 0444) >> 1,
			    .st_nlink = 1,
			    .st_uid = top.st_uid,
			    .st_gid = top.st_gid};
	fsd_owners_to_local(&fsd_node_owners, st);
	return 0;
}

static void reply_entry(fuse_req_t req)
{
	struct fuse_entry_param entry = {.ino = FSD_STATUS_SOCKET_ID,
					 .entry_timeout = NAME_TIMEOUT_S};
	const int rv = attributes(req, &entry.attr);

	if (rv)
		fuse_reply_err(req, -rv);
	else
		fuse_reply_entry(req, &entry);
}

static bool is_socket(fuse_ino_t parent, const char *name)
{
	return parent == FUSE_ROOT_ID && !strcmp(name, FSD_STATUS_SOCKET);
}

static bool is_main_thread(fuse_req_t req)
{
	return fuse_req_ctx(req)->pid == getpid();
}

bool fsd_status_socket_lookup(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	if (!is_socket(parent, name))
		return false;
	if (is_main_thread(req))
		fuse_reply_err(req, ENOENT);
	else
		reply_entry(req);
	return true;
}

bool fsd_status_socket_mknod(fuse_req_t req, fuse_ino_t parent, const char *name)
{
	if (!is_socket(parent, name) || !is_main_thread(req))
		return false;
	reply_entry(req);
	return true;
}

bool fsd_status_socket_getattr(fuse_req_t req, fuse_ino_t ino)
{
	struct stat st;
	int rv;

	if (ino != FSD_STATUS_SOCKET_ID)
		return false;
	rv = attributes(req, &st);
	if (rv)
		fuse_reply_err(req, -rv);
	else
		fuse_reply_attr(req, &st, 0);
	return true;
}
