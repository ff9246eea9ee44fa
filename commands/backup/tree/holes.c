/* See holes.h. */
#include "backup/tree/holes.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>
#include "whole.h"

#define BLOCK_BYTES 4096U	   /* the smallest hole of a file system */
#define MAP_UNIT_BYTES (64U << 10) /* the smallest hole of a map, which bounds its size */

static bool is_zero(const char *bytes, size_t len)
{
	return !len || (!bytes[0] && !memcmp(bytes, bytes + 1, len - 1));
}

/* The length of the leading blocks that are all holes, or all data. */
static size_t run_bytes(const char *bytes, size_t len, uint64_t offset, bool is_hole)
{
	size_t done = 0;

	while (done < len) {
		const size_t block = MIN(len - done, BLOCK_BYTES - (offset + done) % BLOCK_BYTES);

		if (is_zero(bytes + done, block) != is_hole)
			break;
		done += block;
	}
	return done;
}

/* Moves `*at` past the holes there, and returns the length of the data that follows; 0 at the end. */
static size_t next_data(const char *bytes, size_t len, uint64_t offset, size_t *at)
{
	*at += run_bytes(bytes + *at, len - *at, offset + *at, true);
	return run_bytes(bytes + *at, len - *at, offset + *at, false);
}

int fsd_holes_write(int fd, const void *bytes, size_t len, uint64_t offset)
{
	int rv = 0;

	for (size_t at = 0, run; !rv && (run = next_data(bytes, len, offset, &at)); at += run)
		rv = rlog_write_all(fd, (const char *)bytes + at, run, offset + at);
	return rv;
}

size_t fsd_holes_data_bytes(const void *bytes, size_t len, uint64_t offset)
{
	size_t sum = 0;

	for (size_t at = 0, run; (run = next_data(bytes, len, offset, &at)); at += run)
		sum += run;
	return sum;
}

bool fsd_holes_are_in(int fd)
{
	char unit[MAP_UNIT_BYTES];
	ssize_t got = sizeof(unit);

	for (uint64_t at = 0; got == sizeof(unit); at += sizeof(unit)) {
		got = rlog_read_some(fd, unit, sizeof(unit), at);
		if (got < 0 || run_bytes(unit, (size_t)got, at, false) < (size_t)got)
			return true;
	}
	return false;
}

uint64_t fsd_holes_stored_bytes(const struct stat *st)
{
	return MIN((uint64_t)st->st_size, (uint64_t)st->st_blocks * S_BLKSIZE);
}

/* Adds a range of data to the map. 0 or -ENOMEM. */
static int add_data(struct fsd_data_map *map, uint64_t offset, uint64_t len)
{
	struct fsd_extent *last = map->count ? &map->extents[map->count - 1] : NULL, *more;

	if (last && last->offset + last->len == offset) {
		last->len += len;
		return 0;
	}
	more = reallocarray(map->extents, map->count + 1, sizeof(*more));
	if (!more)
		return -ENOMEM;
	more[map->count++] = (struct fsd_extent){offset, len};
	map->extents = more;
	return 0;
}

/* An offset before which the file system knows of no data from `offset` on. */
static uint64_t find_data(int fd, uint64_t offset, uint64_t size)
{
	const off_t found = lseek(fd, (off_t)offset, SEEK_DATA);

	if (found >= 0)
		return (uint64_t)found;
	return errno == ENXIO ? size : offset;
}

int fsd_holes_map(int fd, const struct stat *st, struct fsd_data_map *out)
{
	const uint64_t size = (uint64_t)st->st_size;
	char unit[MAP_UNIT_BYTES];
	uint64_t data_at = 0;
	int rv = 0;

	*out = (struct fsd_data_map){0};
	if (size - fsd_holes_stored_bytes(st) < MAP_UNIT_BYTES)
		return 0;
	for (uint64_t at = 0; at < size && !rv; at += sizeof(unit)) {
		const size_t len = MIN(sizeof(unit), size - at);
		const ssize_t got = at + len <= data_at ? 0 : rlog_read_some(fd, unit, len, at);

		if (got < 0)
			rv = (int)got;
		else if (at + len == size || !is_zero(unit, (size_t)got))
			rv = add_data(out, at, len);
		else if (got)
			data_at = find_data(fd, at + len, size);
	}
	if (rv || (out->count == 1 && !out->extents[0].offset)) {
		free(out->extents);
		*out = (struct fsd_data_map){0};
	}
	return rv;
}
