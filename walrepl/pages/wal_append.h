/* Finds the last write of a transaction by the order of SQLite's writes, whatever the checksums say.
 *
 * SQLite publishes a transaction in the wal-index after its last write to the -wal has succeeded, and
 * readers do not verify frames. The capture finds transactions by their checksums. If both disagree,
 * for example because a VFS shim changes pages after SQLite has summed them, the last write must fail.
 *
 * In sqlite3WalFrames() (wal.c) a transaction ends in one of two ways:
 *
 * - SQLite appends a commit frame with a checksum: the header, then the page.
 * - After a cache spill it appends the commit frame without a checksum. walRewriteChecksums() then
 *   writes only frame headers, that of the commit frame last.
 *
 * The caller serialises all calls.
 */
#ifndef WALREPL_PAGES_WAL_APPEND_H
#define WALREPL_PAGES_WAL_APPEND_H

#include "pages/wal_chain.h"

/* All zeros: nothing has been written yet. */
struct wrep_wal_append {
	/* The frame whose header was written last. Its bytes [start, end) were written without a gap. */
	uint64_t start, end;
	uint8_t header[WREP_FRAME_HEADER_BYTES];
	/* Where the commit frame starts that waits for its checksum, or 0. */
	uint64_t unsummed;
};

/* Follows a write to a -wal with a valid header. If the write ends a transaction, returns the number
 * of frames up to and including its commit frame; otherwise 0. A repeated write gives the same result:
 * SQLite repeats the failed part of a write that the kernel has split. */
uint64_t wrep_wal_append_follow(struct wrep_wal_append *a, const struct wrep_wal_chain *chain,
				const struct wrep_wal_write *w);

/* Is this the header of a frame whose salts and checksum SQLite has left for later? */
bool wrep_wal_frame_is_unsummed(const uint8_t header[WREP_FRAME_HEADER_BYTES]);

#endif
