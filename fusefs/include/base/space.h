/* When a disk counts as nearly full: that of the data directory, and that of an archive. */
#ifndef FUSEFS_BASE_SPACE_H
#define FUSEFS_BASE_SPACE_H

#include <stdint.h>

static inline bool fsd_space_is_low(uint64_t free_bytes, uint64_t size_bytes)
{
	return free_bytes < size_bytes / 10 && free_bytes < 2ULL << 30;
}

/* False if `inodes` is 0: btrfs has no limit. */
static inline bool fsd_inodes_are_low(uint64_t free_inodes, uint64_t inodes)
{
	return free_inodes < inodes / 10 && free_inodes < 100000;
}

#endif
