/* Refuses disks whose sectors are larger than a block of the log.
 *
 * The log survives a torn write only because writing one block cannot damage another: the two slots of `meta` are
 * neighbouring blocks. On a larger sector that does not hold, with direct I/O or without.
 *
 * The sector size is found by trying direct writes. statx() reports it only since Linux 6.1, and sysfs only for file
 * systems that lie on one block device.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "log/disk.h"
#include "raftlog.h"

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
