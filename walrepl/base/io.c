/* See io.h. */
#include "base/io.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/fiemap.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>
#include "raftlog.h"

int wrep_move_slice(int from_fd, int to_fd, uint64_t to_off, uint64_t *left)
{
	const uint64_t start = (*left - 1) / WREP_SLICE_BYTES * WREP_SLICE_BYTES;
	uint8_t piece[64u << 10];

	for (uint64_t at = start; at < *left; at += sizeof piece) {
		const size_t len = *left - at < sizeof piece ? (size_t)(*left - at) : sizeof piece;
		int rc = rlog_read_exact(from_fd, piece, len, at);

		if (!rc)
			rc = rlog_write_all(to_fd, piece, len, to_off + at);
		if (rc)
			return rc;
	}
	*left = start;
	return ftruncate(from_fd, (off_t)start) < 0 ? -errno : 0;
}

DIR *wrep_opendir_at(int at_fd, const char *name)
{
	const int fd = openat(at_fd, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
	DIR *dir = fd < 0 ? NULL : fdopendir(fd);
	const int error = errno;

	if (!dir && fd >= 0)
		close(fd);
	errno = error;
	return dir;
}

void wrep_remove_tree(int at_fd, const char *name)
{
	DIR *dir = wrep_opendir_at(at_fd, name);
	const int fd = dir ? dirfd(dir) : -1;
	struct dirent *entry;

	while (dir && (entry = readdir(dir))) {
		if (!strcmp(entry->d_name, ".") || !strcmp(entry->d_name, ".."))
			continue;
		if (unlinkat(fd, entry->d_name, 0) < 0 && (errno == EISDIR || errno == EPERM))
			wrep_remove_tree(fd, entry->d_name);
	}
	if (dir)
		closedir(dir);
	unlinkat(at_fd, name, AT_REMOVEDIR);
}

uint64_t wrep_now_ms(void)
{
	return rlog_clock_ms();
}

bool wrep_is_shortage(int rc)
{
	return rc == -ENOSPC || rc == -EDQUOT || rc == -EMFILE || rc == -ENFILE;
}

const char *wrep_remedy(int rc)
{
	if (rc == -ENOSPC || rc == -EDQUOT)
		return "free some space";
	return wrep_is_shortage(rc) ? "raise the limit of open files" : "repair the disk";
}

int wrep_ask_room(int fd, uint64_t bytes)
{
	return rlog_free_bytes(fd) < bytes + WREP_LEFT_BYTES ? -ENOSPC : 0;
}

int wrep_ask_to_grow(int fd, uint64_t size, uint64_t more)
{
	struct stat st;

	return fstat(fd, &st) == 0 && size > (uint64_t)st.st_size
		       ? wrep_ask_room(fd, size - (uint64_t)st.st_size + more)
		       : 0;
}

/* To ask first would not do: an attempt before this one may have taken it already. */
int wrep_release_room(int fd)
{
	struct stat st;

	if (fstat(fd, &st) < 0 || ftruncate(fd, st.st_size) < 0 ||
	    futimens(fd, (struct timespec[]){st.st_atim, st.st_mtim}) < 0)
		return -errno;
	return 0;
}

int wrep_make_room(int fd, uint64_t size)
{
	struct stat st;
	int rc = 0;

	if (fstat(fd, &st) < 0 || (uint64_t)st.st_size >= size)
		return 0;
	if (fallocate(fd, FALLOC_FL_KEEP_SIZE, st.st_size, (off_t)(size - (uint64_t)st.st_size)))
		rc = errno == ENOSPC || errno == EDQUOT ? -errno : wrep_ask_to_grow(fd, size, 0);
	else
		rc = wrep_ask_room(fd, 0);
	if (rc)
		wrep_release_room(fd);
	return rc;
}

#define ZFS_MAGIC 0x2fc12fc1
#define BCACHEFS_MAGIC 0xca451a4e
#define EXTENTS 64 /* per FIEMAP call */

/* Does the file share blocks with a copy (`cp --reflink`)? */
static bool shares_blocks(int fd)
{
	union {
		struct fiemap map;
		uint8_t room[sizeof(struct fiemap) + EXTENTS * sizeof(struct fiemap_extent)];
	} u;

	for (uint64_t from = 0;;) {
		u.map = (struct fiemap){.fm_start = from,
					.fm_length = FIEMAP_MAX_OFFSET,
					.fm_extent_count = EXTENTS};
		if (ioctl(fd, FS_IOC_FIEMAP, &u.map) < 0 || !u.map.fm_mapped_extents)
			return false;
		for (uint32_t i = 0; i < u.map.fm_mapped_extents; i++) {
			const struct fiemap_extent *extent = &u.map.fm_extents[i];

			if (extent->fe_flags & FIEMAP_EXTENT_SHARED)
				return true;
			from = extent->fe_logical + extent->fe_length;
		}
	}
}

bool wrep_is_copy_on_write(int fd)
{
	struct statfs about;

	if (fstatfs(fd, &about) < 0)
		return false;
	switch ((uint32_t)about.f_type) {
	case BTRFS_SUPER_MAGIC:
	case ZFS_MAGIC:
	case BCACHEFS_MAGIC:
		return true;
	default:
		return shares_blocks(fd);
	}
}
