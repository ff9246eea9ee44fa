/* Holes in the files of the data directory. On a file system that knows none, every byte is data. */
#ifndef WALREPL_BASE_HOLES_H
#define WALREPL_BASE_HOLES_H

#include <stddef.h>
#include <stdint.h>

/* Makes the bytes [off, end) of the file read as zeros, and frees their blocks where the file system can. The size stays, and
 * must be at least `end`. Returns 0 or -errno. */
int wrep_holes_punch(int fd, uint64_t off, uint64_t end);

/* Finds the next piece that a copy of a file of `size` bytes has to write. Moves `*off` (at most `size`) past a hole, and returns
 * the length of the piece there: at most `most`, and 0 only at the end. The first 4 KiB and the last byte always count as data,
 * so the copy begins like the file, and gets its size. */
size_t wrep_holes_next_piece(int fd, uint64_t size, uint64_t *off, size_t most);

#endif
