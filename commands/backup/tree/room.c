/* See room.h. */
#include "backup/tree/room.h"

#include <errno.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include "client/cli.h"
#include "mount/mountinfo.h"
#include "raftlog.h"
#include "scope.h"

#define SEARCH_MS 1000
#define UNCHECKED_BYTES (256U << 10)
#define BLOCK_BYTES 4096U /* even the smallest file takes one */

/* The last search. A node that was found stays found, because it needs the room again after a restart. */
static struct {
	dev_t device;
	uint64_t until_ms;
	char data[PATH_MAX]; /* or "" */
} found;

/* Is the data directory `data` on the file system that `device` and `fs` describe? Each subvolume of btrfs has a device
 * number of its own. */
static bool shares_space(const char *data, dev_t device, const struct statfs *fs)
{
	struct statfs other;
	struct stat st;

	if (fs->f_type != BTRFS_SUPER_MAGIC)
		return !stat(data, &st) && st.st_dev == device;
	return !statfs(data, &other) && other.f_type == fs->f_type &&
	       other.f_blocks == fs->f_blocks;
}

static void search(dev_t device, const struct statfs *fs)
{
	FILE *table = fopen("/proc/self/mountinfo", "re");
	AUTO_FREE char *line = NULL;
	struct fsd_mountinfo mount;
	size_t size = 0;

	found.device = device;
	found.data[0] = '\0';
	while (table && !found.data[0] && getline(&line, &size, table) > 0)
		if (fsd_mountinfo_parse(line, &mount) && !strcmp(mount.fstype, FSD_FSTYPE) &&
		    shares_space(mount.source, device, fs))
			memcpy(found.data, mount.source, sizeof(found.data));
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): the analyzer does not see AUTO_FREE
	found.until_ms = found.data[0] ? UINT64_MAX : rlog_clock_ms() + SEARCH_MS;
	if (table)
		fclose(table);
}

uint64_t fsd_room_spare_bytes(int fd, enum fsd_reserve reserve)
{
	uint64_t size_bytes, free_bytes, kept_bytes;
	struct statfs fs;
	struct stat st;

	if (fstatfs(fd, &fs) || !fs.f_blocks || fs.f_type == FUSE_SUPER_MAGIC || fstat(fd, &st) ||
	    !(S_ISREG(st.st_mode) || S_ISDIR(st.st_mode)))
		return UINT64_MAX;
	if (st.st_dev != found.device || rlog_clock_ms() >= found.until_ms)
		search(st.st_dev, &fs);
	if (!found.data[0])
		return UINT64_MAX;
	size_bytes = (uint64_t)fs.f_blocks * (uint64_t)fs.f_frsize;
	kept_bytes = reserve == FSD_RESERVE_COMMITS ? MIN(size_bytes / 10, UINT64_C(256) << 20)
						    : MIN(size_bytes / 5, UINT64_C(2) << 30);
	free_bytes = rlog_free_bytes(fd);
	return free_bytes - MIN(free_bytes, kept_bytes);
}

int fsd_room_admit(int fd, uint64_t bytes)
{
	static uint64_t unchecked_bytes = UNCHECKED_BYTES;
	static bool has_complained;

	unchecked_bytes += MAX(bytes, BLOCK_BYTES);
	if (bytes && unchecked_bytes < UNCHECKED_BYTES)
		return 0;
	if (fsd_room_spare_bytes(fd, FSD_RESERVE_COMMITS) > bytes) {
		unchecked_bytes = 0;
		return 0;
	}
	if (!has_complained)
		fsd_complain(
			"this copy would leave no room for commits on the disk of %s: free some "
			"space there, or put the destination and TMPDIR on another disk",
			found.data);
	has_complained = true;
	return -ENOSPC;
}
