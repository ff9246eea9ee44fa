/* A preloaded library: the kernel misses the daemon's invalidations of what $DEAF_TO names: names or pages. */
#define _GNU_SOURCE
#include <linux/fuse.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

struct notice {
	struct fuse_out_header header;
	struct fuse_notify_inval_inode_out inode;
};

static bool is_deaf_to(const char *what)
{
	const char *wish = getenv("DEAF_TO");

	return wish && !strcmp(wish, what);
}

/* True: the message was an invalidation, and the kernel has got all of it that it is to get. */
static bool swallow(int fd, const struct iovec *parts, int count, size_t *len)
{
	struct notice n = {0};

	*len = 0;
	for (int i = 0; i < count; i++) {
		const size_t room = *len < sizeof(n) ? sizeof(n) - *len : 0;

		if (room && parts[i].iov_len)
			memcpy((char *)&n + *len, parts[i].iov_base,
			       parts[i].iov_len < room ? parts[i].iov_len : room);
		*len += parts[i].iov_len;
	}
	if (*len < sizeof(n.header) || n.header.len != *len || n.header.unique)
		return false;
	if (n.header.error == FUSE_NOTIFY_INVAL_ENTRY)
		return is_deaf_to("names");
	if (n.header.error != FUSE_NOTIFY_INVAL_INODE)
		return false;
	if (!is_deaf_to("pages"))
		return false;
	n.inode.off = -1; /* only the attributes */
	syscall(SYS_write, fd, &n, sizeof(n));
	return true;
}

ssize_t writev(int fd, const struct iovec *parts, int count)
{
	size_t len;

	return swallow(fd, parts, count, &len) ? (ssize_t)len
					       : syscall(SYS_writev, fd, parts, count);
}

ssize_t write(int fd, const void *bytes, size_t size)
{
	size_t len;

	return swallow(fd, &(struct iovec){(void *)bytes, size}, 1, &len)
		       ? (ssize_t)len
		       : syscall(SYS_write, fd, bytes, size);
}
