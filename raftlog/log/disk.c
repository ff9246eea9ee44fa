/* The real disk: one directory, files opened for direct I/O, every write durable when it returns.
 *
 * O_DIRECT keeps the log out of the page cache (nobody reads it back in normal operation) and makes
 * a write's latency the device's. RWF_DSYNC rather than fdatasync: one request, with FUA where the
 * device has it, and no journal commit when the blocks are already allocated and written. A file
 * system without O_DIRECT (older tmpfs) is served through the page cache; the durability is the
 * same, since it comes from RWF_DSYNC.
 *
 * btrfs gets a plain write and fdatasync instead. It can sync a direct write with RWF_DSYNC twice, and each
 * sync writes 68 KiB of metadata. Turning copy-on-write off saves none of that. */
#include "log/disk.h"

#include <assert.h>
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/uio.h>
#include <unistd.h>
#include "raftlog.h"
#include "scope.h"
#include "spare_inodes.h"

#define IOV_COUNT_MAX 16 /* as in struct rlog_log_write */
#define SLOW_NS 1000000	 /* for a piece of zeros */

struct real_disk {
	struct rlog_disk base; /* first: a pointer to it is a pointer to the whole */
	int dir_fd;
	int access;		 /* O_RDWR or O_RDONLY */
	char name[NAME_MAX + 1]; /* of the directory, in its parent */
};

static int dir_fd(struct rlog_disk *d)
{
	return ((struct real_disk *)d)->dir_fd;
}

static bool is_btrfs(int fd)
{
	struct statfs about;

	return fstatfs(fd, &about) == 0 && (uint32_t)about.f_type == BTRFS_SUPER_MAGIC;
}

/* Creates the directory again after its removal, unless its parent is gone too. Returns 0 or -errno. */
static int renew_directory(const struct real_disk *r)
{
	AUTO_CLOSE const int parent_fd = openat(r->dir_fd, "..", O_RDONLY | O_CLOEXEC);
	AUTO_CLOSE int fd = -1;

	if (parent_fd < 0 || (mkdirat(parent_fd, r->name, 0700) < 0 && errno != EEXIST))
		return -errno;
	fd = openat(parent_fd, r->name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	return fd < 0 || fsync(parent_fd) < 0 || dup3(fd, r->dir_fd, O_CLOEXEC) < 0 ? -errno : 0;
}

static int real_open(struct rlog_disk *d, const char *name, bool create)
{
	int flags = ((struct real_disk *)d)->access | O_CLOEXEC | (create ? O_CREAT | O_EXCL : 0);
	int fd = rlog_open_own(dir_fd(d), name, flags | O_DIRECT);

	if (fd < 0 && errno == ENOENT && create) {
		const int err = renew_directory((struct real_disk *)d);

		if (err < 0)
			return err;
		fd = rlog_open_own(dir_fd(d), name, flags | O_DIRECT);
	}
	if (fd < 0 && errno == EINVAL) {
		/* Linux may have made the file before the file system refused O_DIRECT. */
		if (create)
			unlinkat(dir_fd(d), name, 0);
		fd = rlog_open_own(dir_fd(d), name, flags);
	}
	return fd < 0 ? -errno : fd;
}

static int real_close(struct rlog_disk *d, int handle)
{
	(void)d;
	return close(handle) < 0 ? -errno : 0;
}

static int64_t real_size(struct rlog_disk *d, int handle)
{
	struct stat st;

	(void)d;
	return fstat(handle, &st) < 0 ? -errno : (int64_t)st.st_size;
}

static uint64_t real_inode(struct rlog_disk *d, int handle)
{
	struct stat st;

	(void)d;
	return fstat(handle, &st) < 0 ? 0 : st.st_ino;
}

/* Asks for no times: since Linux 6.13, the next write would then have to update the inode. */
static bool real_is_supplanted(struct rlog_disk *d, int handle, const char *name)
{
	struct statx held, named;

	return !statx(handle, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_NLINK | STATX_INO,
		      &held) &&
	       !held.stx_nlink && !statx(dir_fd(d), name, 0, STATX_INO, &named) &&
	       named.stx_ino != held.stx_ino;
}

static int64_t real_pread(struct rlog_disk *d, int handle, void *buf, size_t len, uint64_t off)
{
	size_t done = 0;

	(void)d;
	while (done < len) {
		ssize_t got = pread(handle, (uint8_t *)buf + done, len - done, (off_t)(off + done));

		if (got < 0 && errno == EINTR)
			continue;
		if (got < 0)
			return -errno;
		done += (size_t)got;
		/* A count that is no multiple of the block can only be the end of the file, and
		 * going on from there would be refused by O_DIRECT. */
		if (got == 0 || done % RLOG_BLOCK)
			break;
	}
	return (int64_t)done;
}

static int64_t real_pwritev(struct rlog_disk *d, int handle, const struct iovec *iov, int iov_count,
			    uint64_t off)
{
	struct iovec left[IOV_COUNT_MAX], *next = left;
	const int flags = d->avoids_dsync ? 0 : RWF_DSYNC;
	int64_t done = 0;

	assert(iov_count > 0 && iov_count <= IOV_COUNT_MAX);
	memcpy(left, iov, (size_t)iov_count * sizeof(*iov));
	while (iov_count > 0) {
		ssize_t put = pwritev2(handle, next, iov_count, (off_t)off + done, flags);

		if (put < 0 && errno == EINTR)
			continue;
		if (put < 0)
			return -errno;
		if (put == 0)
			return -EIO;
		done += put;
		/* After a short count: step over what is written and go on from there. */
		for (; iov_count > 0 && (size_t)put >= next->iov_len; next++, iov_count--)
			put -= (ssize_t)next->iov_len;
		if (put > 0) {
			next->iov_base = (uint8_t *)next->iov_base + put;
			next->iov_len -= (size_t)put;
		}
	}
	return d->avoids_dsync && fdatasync(handle) < 0 ? -errno : done;
}

/* Writes zeros in small pieces, because a commit that comes meanwhile waits for the piece in progress. The pieces grow on a
 * disk that is slow however small they are; otherwise the next segment would be late. On btrfs they begin large,
 * because a sync costs more than a small piece. */
static int real_write_zeros(struct rlog_disk *d, int handle, uint64_t bytes)
{
	static _Alignas(RLOG_BLOCK) uint8_t zeros[32u << 10];
	struct iovec iov[IOV_COUNT_MAX];
	uint64_t done = 0;
	int most = d->avoids_dsync ? IOV_COUNT_MAX : 1;

	while (done < bytes) {
		const uint64_t begin_ns = rlog_clock_ns();
		int64_t rv;
		int count = 0;

		for (uint64_t left = bytes - done; count < most && left > 0; count++) {
			iov[count] =
				(struct iovec){zeros, left < sizeof(zeros) ? left : sizeof(zeros)};
			left -= iov[count].iov_len;
		}
		rv = real_pwritev(d, handle, iov, count, done);
		if (rv < 0)
			return (int)rv;
		done += (uint64_t)rv;
		if (most < IOV_COUNT_MAX && rlog_clock_ns() - begin_ns > SLOW_NS)
			most *= 2;
	}
	return 0;
}

static int real_allocate(struct rlog_disk *d, int handle, uint64_t bytes)
{
	int rv;

	(void)d;
	do
		rv = fallocate(handle, 0, 0, (off_t)bytes);
	while (rv < 0 && errno == EINTR);
	return rv < 0 || fdatasync(handle) < 0 ? -errno : 0;
}

/* Waits for a dead process's writes to the file, and syncs it. A direct write of io_uring outlives its process, and so the
 * lock on the directory. fallocate() waits for all direct I/O of a file, even if every block exists. */
static int real_settle(struct rlog_disk *d, int handle)
{
	int rv;

	(void)d;
	do
		rv = fallocate(handle, FALLOC_FL_KEEP_SIZE, 0, RLOG_BLOCK);
	while (rv < 0 && errno == EINTR);
	if (rv < 0 && errno != EOPNOTSUPP && errno != ENOSPC && errno != EDQUOT)
		return -errno;
	return fdatasync(handle) < 0 ? -errno : 0;
}

static int real_rename(struct rlog_disk *d, const char *from, const char *to)
{
	/* Never over an existing file: a segment name is used once. Not every file system knows the
	 * flag; the log checks its own names, so doing without it loses no more than a safety
	 * net. */
	if (renameat2(dir_fd(d), from, dir_fd(d), to, RENAME_NOREPLACE) == 0)
		return 0;
	if (errno != EINVAL && errno != ENOSYS)
		return -errno;
	return renameat(dir_fd(d), from, dir_fd(d), to) < 0 ? -errno : 0;
}

static int real_replace(struct rlog_disk *d, const char *from, const char *to)
{
	if (renameat(dir_fd(d), from, dir_fd(d), to) < 0)
		return -errno;
	rlog_spare_inodes_take(dir_fd(d)); /* before another program takes the replaced file's */
	return 0;
}

static int real_unlink(struct rlog_disk *d, const char *name)
{
	return unlinkat(dir_fd(d), name, 0) < 0 ? -errno : 0;
}

static int real_sync_dir(struct rlog_disk *d)
{
	return fsync(dir_fd(d)) < 0 ? -errno : 0;
}

#define EXT4_KEEPS 4096 /* blocks, or a fiftieth of all if that is less: nobody gets them */

uint64_t rlog_free_bytes(int fd)
{
	struct statvfs about;
	uint64_t keeps, blocks;

	if (fstatvfs(fd, &about) < 0 || about.f_blocks == 0)
		return UINT64_MAX;
	/* The superuser's reserve counts, because the daemon is root. What ext4 keeps for itself does not, although ext4
	 * reports that as free. btrfs has no such reserve: the rest of its free blocks can only hold metadata. */
	keeps = about.f_blocks / 50 < EXT4_KEEPS ? about.f_blocks / 50 : EXT4_KEEPS;
	blocks = about.f_bfree > keeps ? about.f_bfree - keeps : 0;
	return (blocks > about.f_bavail && !is_btrfs(fd) ? blocks : about.f_bavail) *
	       about.f_frsize;
}

static uint64_t real_space(struct rlog_disk *d)
{
	return rlog_free_bytes(dir_fd(d));
}

static int real_list(struct rlog_disk *d, void (*each)(void *arg, const char *name), void *arg)
{
	int fd = openat(dir_fd(d), ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	struct dirent *entry;
	DIR *dir;
	int err;

	if (fd < 0)
		return -errno;
	dir = fdopendir(fd);
	if (!dir) {
		err = -errno;
		close(fd);
		return err;
	}
	for (;;) {
		errno = 0;
		entry = readdir(dir);
		if (!entry)
			break;
		if (entry->d_name[0] != '.')
			each(arg, entry->d_name);
	}
	err = -errno;
	closedir(dir);
	return err;
}

int rlog_disk_open(struct rlog_disk **out, const char *path)
{
	struct real_disk *r = calloc(1, sizeof(*r));

	if (!r)
		return -ENOMEM;
	r->dir_fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (r->dir_fd < 0) {
		int err = -errno;

		free(r);
		return err;
	}
	r->access = O_RDWR;
	snprintf(r->name, sizeof(r->name), "%s", basename(path));
	r->base = (struct rlog_disk){
		.open = real_open,
		.close = real_close,
		.size = real_size,
		.inode = real_inode,
		.is_supplanted = real_is_supplanted,
		.pread = real_pread,
		.pwritev = real_pwritev,
		.write_zeros = real_write_zeros,
		.allocate = real_allocate,
		.settle = real_settle,
		.rename = real_rename,
		.replace = real_replace,
		.unlink = real_unlink,
		.sync_dir = real_sync_dir,
		.space = real_space,
		.list = real_list,
		.avoids_dsync = is_btrfs(r->dir_fd),
	};
	*out = &r->base;
	return 0;
}

static int read_only_open(struct rlog_disk *d, const char *name, bool create)
{
	return create ? -EROFS : real_open(d, name, false);
}

static int64_t no_pwritev(struct rlog_disk *d, int handle, const struct iovec *iov, int iov_count,
			  uint64_t off)
{
	(void)d, (void)handle, (void)iov, (void)iov_count, (void)off;
	return -EROFS;
}

static int no_rename(struct rlog_disk *d, const char *from, const char *to)
{
	(void)d, (void)from, (void)to;
	return -EROFS;
}

static int no_unlink(struct rlog_disk *d, const char *name)
{
	(void)d, (void)name;
	return -EROFS;
}

static int no_sync_dir(struct rlog_disk *d)
{
	(void)d;
	return -EROFS;
}

int rlog_disk_open_read_only(struct rlog_disk **out, const char *path)
{
	int err = rlog_disk_open(out, path);
	struct rlog_disk *d;

	if (err < 0)
		return err;
	d = *out;
	((struct real_disk *)d)->access = O_RDONLY;
	d->open = read_only_open;
	d->pwritev = no_pwritev;
	d->write_zeros = NULL;
	d->allocate = NULL;
	d->rename = no_rename;
	d->replace = no_rename;
	d->unlink = no_unlink;
	d->sync_dir = no_sync_dir;
	return 0;
}

int rlog_disk_fd(struct rlog_disk *d)
{
	return dir_fd(d);
}

void rlog_disk_close(struct rlog_disk *d)
{
	if (!d)
		return;
	close(dir_fd(d));
	free(d);
}

/* ---- sectors ---- */

/* Refuses disks whose sectors are larger than a block of the log.
 *
 * The log survives a torn write only because writing one block cannot damage another: the two slots of `meta` are
 * neighbouring blocks. On a larger sector that does not hold, with direct I/O or without.
 *
 * The sector size is found by trying direct writes. statx() reports it only since Linux 6.1, and sysfs only for file
 * systems that lie on one block device.
 */

#define SECTOR_MAX (64u << 10)

/* The smallest direct write, from RLOG_BLOCK on, that is not refused as misaligned; 0 if that is unknown. */
static size_t smallest_write(int fd)
{
	void *zeros = aligned_alloc(SECTOR_MAX, SECTOR_MAX);
	size_t bytes = RLOG_BLOCK;

	if (zeros == NULL)
		return 0;
	memset(zeros, 0, SECTOR_MAX);
	while (bytes <= SECTOR_MAX && pwrite(fd, zeros, bytes, 0) < 0 && errno == EINVAL)
		bytes *= 2;
	free(zeros);
	return bytes <= SECTOR_MAX ? bytes : 0;
}

int rlog_sectors_check(int dir_fd, char errmsg[RLOG_ERRMSG_SIZE])
{
	const int fd = openat(dir_fd, ".", O_TMPFILE | O_WRONLY | O_DIRECT | O_CLOEXEC, 0600);
	size_t bytes;

	if (fd < 0)
		return 0;
	bytes = smallest_write(fd);
	close(fd);
	if (bytes <= RLOG_BLOCK)
		return 0;
	snprintf(errmsg, RLOG_ERRMSG_SIZE,
		 "the disk has sectors of %zu bytes, and the Raft log needs sectors of at most %d "
		 "bytes: put the data directory on another disk",
		 bytes, RLOG_BLOCK);
	return -EOPNOTSUPP;
}
