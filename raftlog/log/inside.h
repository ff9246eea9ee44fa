/* A log, as the files of this folder see it; nobody else includes this. The thread that owns the log owns it
 * all. */
#ifndef RAFTLOG_LOG_INSIDE_H
#define RAFTLOG_LOG_INSIDE_H

#include <errno.h>
#include "log/index.h"
#include "log/meta.h"
#include "log/open.h"
#include "log/segments.h"
#include "log/snapshot.h"

/* A durable point lets go of two segments, as a rule, and the next one comes when as many are full. */
#define RLOG_USED_MAX 4

/* A record of this size takes far longer to write than the file system's note that its extent is no longer empty. */
#define RLOG_BULK_BYTES (256u << 10)

struct rlog_log {
	struct rlog_disk *d;
	struct rlog_log_options opt;
	bool failed; /* a write failed: what the disk holds is unknown */

	struct rlog_meta meta;
	int meta_handle;
	unsigned meta_owed; /* slots that still lack `meta`, because the disk was full */

	struct rlog_snapshot snapshot;
	uint64_t bytes_since; /* of records behind it */
	/* The files, in order; the last one is the tail. */
	struct rlog_log_segment {
		uint64_t seq, bytes;
	} * segments;
	size_t segment_count, segment_room;

	struct rlog_index index;
	uint64_t durable, placed, delivered;
	uint64_t spread;	/* no member is known to lack those up to here */
	uint64_t truncate_from; /* of the truncation that is staged; 0: none */

	/* Payloads of [cache_first, last], at their index modulo the room. */
	struct rlog_buf **cache;
	size_t cache_room, cache_bytes;
	uint64_t cache_first;

	/* The end of the log, including the write in flight. */
	struct {
		uint64_t seq, bytes, offset;
		int handle;
		uint64_t durable_offset;
	} tail;
	uint64_t chain, batch;
	bool replacing;	     /* the next segment begins the log anew */
	uint64_t next_index; /* that the next entry has as long as no truncation is written */

	/* The block in which the log ends (from offset & ~4095 on), then the write in flight. */
	uint8_t *stage;
	size_t stage_room;
	size_t write_bytes;   /* 0: none in flight */
	bool write_truncates; /* a truncation is part of it */
	bool write_again;     /* it found the disk full, and is not out or is out once more */
	uint64_t write_base, write_last;

	/* A window of a segment, for reading. */
	struct {
		uint64_t seq, offset;
		int handle; /* -1: the tail's */
		uint8_t *bytes;
		size_t len, room;
	} window;

	enum { SPARE_NONE, SPARE_MAKING, SPARE_READY, SPARE_FAILED } spare_state;
	struct rlog_log_spare spare;
	int spare_error;  /* of the last one, or 0 */
	bool spare_again; /* FAILED: another attempt may be made */
	bool spare_short; /* FAILED: there was no space, to be seen before anything was tried */
	uint64_t spare_count;
	uint64_t bulk_bytes; /* of the large records in the tail */
	bool is_bulk;	     /* they filled half of the segment before, or one began the tail */
	/* Files that were segments, to be used again. */
	struct rlog_log_spare used[RLOG_USED_MAX];
	unsigned used_count;
	/* The numbers of old segments that whoever makes the spares is to remove. */
	uint64_t surplus_first, surplus_end;
	bool has_spare_maker, removes_surplus; /* there is one; it is removing one now */
};

/* A full disk is the one failure that may pass by itself. */
static inline bool rlog_log_is_no_space(int err)
{
	return err == -ENOSPC || err == -EDQUOT;
}

#endif
