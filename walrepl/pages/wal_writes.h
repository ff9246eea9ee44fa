/* Which bytes of a -wal the open transaction has written. For capture.c; the caller serialises all calls.
 *
 * Checksums alone cannot tell that a transaction is complete. A frame can be valid too early, with an older frame's bytes, and
 * a writer can finish with wrong checksums. So a transaction is complete when each byte of its frames has been written since
 * the last commit, in any order and in any pieces. A frame has two parts, its header and its page (SQLite's file format,
 * section 4.1). Three rules say which writes count:
 *
 * - A checksum that the writer has left for later, as zeros, is not yet written.
 * - A rollback causes no request, and leaves whole frames behind. A page that has made a frame with an earlier header does not
 *   count for a commit header, unless it is the page that was written last.
 * - A writer that has failed or died contributes nothing to a commit frame.
 *
 * Frames are numbered from 0. Memory: one byte for each uncommitted frame, and 16 for each piece of an unfinished part.
 */
#ifndef WALREPL_PAGES_WAL_WRITES_H
#define WALREPL_PAGES_WAL_WRITES_H

#include "pages/wal_chain.h"

/* The bytes [off, end) of the file. */
struct wrep_wal_piece {
	uint64_t off, end;
};

/* All zeros: nothing has been written. */
struct wrep_wal_writes {
	/* The fields describe what follows the first `base` frames of this generation. */
	uint32_t base, page_size;
	uint8_t salt[8];
	uint8_t *frames; /* the flags of each frame from `base` on */
	size_t count, capacity;
	struct wrep_wal_piece *pieces; /* written bytes of unfinished parts, ascending */
	size_t piece_count, piece_capacity;
	uint32_t whole; /* each frame before this one has both parts */
	uint32_t left;	/* the same, of writers that have failed or died */

	/* Frames, plus 1; 0: there is none. */
	uint32_t commit;    /* with the newest commit header */
	uint32_t last_page; /* whose page was written last */
	bool defers;	    /* the header of `commit` first came without a checksum */
	bool has_news;	    /* the last write may have completed the transaction */

	/* Since the last header with a checksum: the lowest frame that was written, plus 1, and its pages less its headers. */
	uint32_t lowest;
	int64_t spare_pages;

	bool has_failed; /* the last write */
	uint64_t failed_off;

	/* A guess for streaming. No verdict reads it. */
	uint32_t appended; /* the frames from `base` up to this one came in order */
	uint64_t attempt;  /* changes when those may be another transaction's */
	uint32_t
		unpaired; /* the frame, plus 1, of the last part, unless its other part came just before */
	bool unpaired_is_page;
};

void wrep_wal_writes_close(struct wrep_wal_writes *ws);

/* Records `w`, before the chain sees it. The chain has a valid header. 0; -EFBIG: the write is out of range, or too many
 * pieces are unfinished; -EIO; -ENOMEM. */
int wrep_wal_writes_add(struct wrep_wal_writes *ws, const struct wrep_wal_chain *chain,
			const struct wrep_wal_write *w);
/* Records that the last write, at `off`, has failed. Its writer either repeats it, or has given up its transaction. */
void wrep_wal_writes_fail(struct wrep_wal_writes *ws, uint64_t off);
/* Would a write at `off` repeat the failed one? One at the start of the first frame begins another transaction. */
bool wrep_wal_writes_is_retry(const struct wrep_wal_writes *ws, uint64_t off);
/* Records that the writer has given up its transaction, or has died. */
void wrep_wal_writes_abandon(struct wrep_wal_writes *ws);
/* Records that the first `frames` frames are committed. */
void wrep_wal_writes_commit(struct wrep_wal_writes *ws, uint32_t frames);
/* Records that the file gets `size` bytes. A frame in which it then ends keeps what was written of it. */
void wrep_wal_writes_cut(struct wrep_wal_writes *ws, uint64_t size);

/* Judges the last write, after the chain has advanced over it. Returns
 *   0         the transaction is unfinished, or its checksums are right;
 *   -EILSEQ   all its bytes are written, and a checksum is wrong;
 *   -EBADMSG  all its pages are written, and a checksum that was left for later will not come. */
int wrep_wal_writes_judge(struct wrep_wal_writes *ws, const struct wrep_wal_chain *chain);

/* Returns the offset of the last byte that the writer has yet to write of the uncommitted `frame`, or 0. */
uint64_t wrep_wal_writes_gap(const struct wrep_wal_writes *ws, uint32_t frame, bool is_commit);
/* Is nothing written behind the byte at `off`, which wrep_wal_writes_gap() has returned? */
bool wrep_wal_writes_end_before(const struct wrep_wal_writes *ws, uint64_t off);

/* Is this the header of a frame whose salts and checksum its writer has left for later? */
bool wrep_wal_frame_is_unsummed(const uint8_t header[WREP_FRAME_HEADER_BYTES]);

#endif
