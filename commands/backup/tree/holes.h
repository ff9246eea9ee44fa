/* Keeps the holes of sparse files in copies. A tar file or a mount does not always report them, so a block of zeros counts as one.
 * Offsets and lengths are in bytes. */
#ifndef COMMANDS_BACKUP_TREE_HOLES_H
#define COMMANDS_BACKUP_TREE_HOLES_H

#include <stddef.h>
#include <stdint.h>
#include <sys/stat.h>

/* Writes `len` bytes at `offset`, where the file has no data yet, and skips the blocks of zeros. After the last call, the caller
 * sets the file's size with ftruncate(). Returns 0 or -errno. */
int fsd_holes_write(int fd, const void *bytes, size_t len, uint64_t offset);

/* How many of these bytes fsd_holes_write() would write. */
size_t fsd_holes_data_bytes(const void *bytes, size_t len, uint64_t offset);

/* Would fsd_holes_write() leave a hole in a copy of the regular file `fd`? Reads it, and keeps its position. True also if that
 * fails. */
bool fsd_holes_are_in(int fd);

/* The size of a regular file without its holes, as far as its count of blocks shows them. */
uint64_t fsd_holes_stored_bytes(const struct stat *st);

struct fsd_extent {
	uint64_t offset, len;
};

/* The parts of a file that are no holes, in ascending order. The owner frees `extents`. */
struct fsd_data_map {
	struct fsd_extent *extents;
	size_t count; /* 0: the file has no holes */
};

/* Maps the first st->st_size bytes of an open file, which it reads only if `st` shows holes. Moves its position. The end of the file always counts as
 * data, because libarchive does not read a final hole back. Returns 0 or -errno. */
int fsd_holes_map(int fd, const struct stat *st, struct fsd_data_map *out);

#endif
