/* See holes.h. */
#include "base/holes.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "whole.h"

#define BLOCK_BYTES 4096U

/* Zeroes [off, end). Writes only the blocks that are not zeros already, so a hole stays one. */
static int write_zeros(int fd, uint64_t off, uint64_t end)
{
	static const uint8_t zeros[BLOCK_BYTES];
	uint8_t block[BLOCK_BYTES];
	int rc = 0;

	for (size_t len; off < end && !rc; off += len) {
		len = MIN(end - off, BLOCK_BYTES - off % BLOCK_BYTES);
		if (rlog_read_exact(fd, block, len, off) || memcmp(block, zeros, len) != 0)
			rc = rlog_write_all(fd, zeros, len, off);
	}
	return rc;
}

int wrep_holes_punch(int fd, uint64_t off, uint64_t end)
{
	if (off >= end || !fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, (off_t)off,
				     (off_t)(end - off)))
		return 0;
	return write_zeros(fd, off, end);
}

size_t wrep_holes_next_piece(int fd, uint64_t size, uint64_t *off, size_t most)
{
	off_t hole;

	if (*off >= size)
		return 0;
	if (*off >= BLOCK_BYTES) {
		const off_t data = lseek(fd, (off_t)*off, SEEK_DATA);

		if (data >= 0 || errno == ENXIO)
			*off = data >= 0 ? MIN((uint64_t)data, size - 1) : size - 1;
	}
	hole = lseek(fd, (off_t)*off, SEEK_HOLE);
	if (hole >= 0)
		most = MIN(most, MAX((uint64_t)hole - *off, BLOCK_BYTES));
	return MIN(most, size - *off);
}
