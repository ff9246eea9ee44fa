/* Many files get one syncfs() where that is as safe as a sync of each. Otherwise they are synced in batches.
 *
 * syncfs() also writes what other programs have left in the cache. That delays nobody here, because a node serves no
 * commits during a transfer. It is trusted only under two conditions:
 *
 *   - Linux 5.17 or newer. Before 5.8 it reports no error of write-back, and before 5.17 none of the journal's commit.
 *   - A local file system that implements it. On FUSE, for example, it succeeds without reaching the disk.
 *
 * It reports the errors since its descriptor was opened, so that happens before the first write. An error in another
 * program's file merely repeats the transfer.
 */
#include "repair/fetch_sync.h"

#include <errno.h>
#include <linux/magic.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/statfs.h>
#include <sys/utsname.h>
#include <unistd.h>
#include "db/directory.h"
#include "db/sync.h"

#define MANY_FILES 256

static bool kernel_reports_errors(void)
{
	unsigned long major, minor;
	struct utsname name;
	char *rest;

	if (uname(&name) < 0)
		return false;
	major = strtoul(name.release, &rest, 10);
	minor = *rest == '.' ? strtoul(rest + 1, NULL, 10) : 0;
	return major > 5 || (major == 5 && minor >= 17);
}

static bool implements_syncfs(int dir_fd)
{
	struct statfs fs;

	if (fstatfs(dir_fd, &fs) < 0)
		return false;
	switch ((unsigned)fs.f_type) {
	case BTRFS_SUPER_MAGIC:
	case EXT4_SUPER_MAGIC:
	case TMPFS_MAGIC:
	case XFS_SUPER_MAGIC:
		return true;
	default:
		return false;
	}
}

void wrep_fetch_sync_begin(struct wrep_fetch_sync *s, int dir_fd, size_t files)
{
	*s = (struct wrep_fetch_sync){.file_system_fd = -1};
	if (files >= MANY_FILES && kernel_reports_errors() && implements_syncfs(dir_fd))
		s->file_system_fd = wrep_dir_open(dir_fd, ".");
}

static void close_batch(struct wrep_fetch_sync *s)
{
	while (s->count)
		close(s->fds[--s->count]);
}

static int sync_batch(struct wrep_fetch_sync *s)
{
	int rc = 0;

	for (size_t i = 0; i < s->count && !rc; i++)
		rc = fsync(s->fds[i]) < 0 ? -errno : 0;
	close_batch(s);
	return rc;
}

int wrep_fetch_sync_add(struct wrep_fetch_sync *s, int fd)
{
	if (s->file_system_fd >= 0)
		return close(fd) < 0 ? -errno : 0;
	wrep_sync_start(fd);
	s->fds[s->count++] = fd;
	return s->count == WREP_FETCH_SYNC_BATCH ? sync_batch(s) : 0;
}

int wrep_fetch_sync_all(struct wrep_fetch_sync *s)
{
	if (s->file_system_fd < 0)
		return sync_batch(s);
	/* On ext4 without a journal the last metadata follows the flush of the disk's cache; the sync of a directory
	 * flushes it again. */
	return syncfs(s->file_system_fd) < 0 ? -errno : 0;
}

void wrep_fetch_sync_end(struct wrep_fetch_sync *s)
{
	close_batch(s);
	if (s->file_system_fd >= 0)
		close(s->file_system_fd);
	s->file_system_fd = -1;
}
