/* The hashes of uncommitted bytes that have gone to the disk: into a -journal, a -wal or an overlay.
 *
 * A writer reads such bytes again, and builds its commit on them. No page hash describes them yet, so each write is hashed as
 * it comes, in extents that end at every 4 KiB of the file. Bytes outside all extents are not judged.
 *
 * The caller serialises all calls, and reports each change of the file. All zero is an empty set, which holds no memory. An extent
 * costs 16 to 24 bytes, and each 4 KiB that have one 22 to 43 more.
 */
#ifndef WALREPL_PAGES_EXTENTS_H
#define WALREPL_PAGES_EXTENTS_H

#include "pages/numbers.h"

#define WREP_EXTENT_BYTES 4096u
#define WREP_READS 3 /* of a page, frame or extent, before it counts as damaged */

/* Bytes that were read from a file. */
struct wrep_piece {
	uint8_t *bytes;
	size_t len;
	uint64_t off;
};

/* Copies what `sound` has of `piece` over it. */
void wrep_piece_correct(const struct wrep_piece *piece, const struct wrep_piece *sound);
/* Makes the next read of a page, at `off` in the file `fd`, come from the disk, unless the page is dirty. */
void wrep_page_uncache(int fd, uint64_t off, uint32_t size);

struct wrep_extents {
	struct wrep_numbers blocks; /* the first extent of each 4 KiB, by their number from 1 */
	struct wrep_extent *all;    /* extents are named by their index plus 1 */
	size_t count, capacity;
	uint32_t unused; /* the first of a list */
	uint64_t end;	 /* no extent lies behind it */
	bool lacks_memory, has_found_damage;
};

void wrep_extents_clear(struct wrep_extents *e);
/* Forgets the bytes [off, end) of the file `fd`, before they change. Reads each extent of which a part stays. */
void wrep_extents_forget(struct wrep_extents *e, int fd, uint64_t off, uint64_t end);
/* Adds a write, whose bytes are in no extent. */
void wrep_extents_add(struct wrep_extents *e, const void *buf, size_t len, uint64_t off);
/* Does both around the write itself. 0 or -errno. */
int wrep_extents_write(struct wrep_extents *e, int fd, const void *buf, size_t len, uint64_t off);

/* Checks a read of `len` bytes, which has got `piece`. An extent that it has only in part, or that differs, is read again and
 * corrected in `piece`. 0; -EBADMSG: the disk has lost what was written; -ENOMEM: some write has no hash; the read's -errno. */
int wrep_extents_check(struct wrep_extents *e, int fd, const struct wrep_piece *piece, size_t len);
/* wrep_page_hash() of the page `pgno` of WREP_EXTENT_BYTES, if it is one extent; else 0. */
uint64_t wrep_extents_page_hash(const struct wrep_extents *e, uint32_t pgno);

#endif
