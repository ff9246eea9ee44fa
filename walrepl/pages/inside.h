/* The fields of a capture, for capture.c and wal_content.c. */
#ifndef WALREPL_PAGES_INSIDE_H
#define WALREPL_PAGES_INSIDE_H

#include "pages/capture.h"
#include "pages/wal_chain.h"

struct wrep_capture {
	struct wrep_wal_chain chain;

	/* The committed frames, by content. */
	struct {
		uint64_t drops;	 /* the chain's */
		uint32_t *slots; /* open addressing: frame number + 1, 0 is free */
		size_t slot_count;
		uint32_t indexed;
	} content;

	/* Where SQLite ends its transactions. */
	struct wrep_wal_append append;
	uint64_t ended; /* the frames up to the commit frame that the last write has ended, or 0 */
	struct wrep_spoiled spoiled; /* by the last write */

	/* The frame (+ 1) whose header SQLite has written and whose page is next; and the lowest
	 * frame whose page it has overwritten since it last appended a frame with a checksum. */
	uint64_t appending;
	uint32_t overwritten;

	/* The open transaction has appended everything from the committed end up to here. */
	uint64_t append_end;
	uint64_t attempt;	 /* counts transactions that have begun to append */
	uint64_t append_changes; /* chain_changes() for which `append_end` holds */

	/* The header, and the number of committed frames, before the last write. */
	bool before_valid;
	uint8_t before[WREP_WAL_HEADER_BYTES];
	uint32_t before_committed;

	/* The write that completed the transaction, and what to go back to when it is refused. */
	bool undecided, held_restart;
	uint8_t *held;
	size_t held_len, held_capacity;
	uint64_t reserved;	  /* the backing file has room up to here, */
	uint64_t reserved_resets; /* as of so many resets of the chain */
	uint64_t held_off, size_before;
	uint32_t held_committed; /* committed frames when it is agreed */
	struct wrep_wal_txn txn;
	size_t image_capacity;
};

#endif
