/* The fields of a capture, for capture.c and wal_content.c. */
#ifndef WALREPL_PAGES_INSIDE_H
#define WALREPL_PAGES_INSIDE_H

#include "pages/capture.h"
#include "pages/extents.h"
#include "pages/wal_chain.h"
#include "pages/wal_writes.h"

struct wrep_capture {
	struct wrep_wal_chain chain;

	/* The committed frames, by content. */
	struct {
		uint64_t drops;	 /* the chain's */
		uint32_t *slots; /* open addressing: frame number + 1, 0 is free */
		size_t slot_count;
		uint32_t indexed;
	} content;

	struct wrep_wal_writes writes;
	struct wrep_extents uncommitted; /* the writes that have passed since the last commit */
	struct wrep_spoiled spoiled;	 /* by the last write */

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
