/* Encodes the header and the frames of a -wal, as SQLite does. Both functions fill in `sum`. */
#ifndef TESTS_RIG_REPLICA_WAL_H
#define TESTS_RIG_REPLICA_WAL_H

#include <string.h>
#include "bytes.h"
#include "sqlite/formats.h"

#define WAL_MAGIC 0x377f0682U
#define WAL_VERSION 3007000U

static inline void wal_header_encode(struct wrep_wal_header *h,
				     uint8_t bytes[WREP_WAL_HEADER_BYTES])
{
	rlog_put_be32(bytes, WAL_MAGIC | (h->big_endian ? 1 : 0));
	rlog_put_be32(bytes + 4, WAL_VERSION);
	rlog_put_be32(bytes + 8, h->page_size);
	rlog_put_be32(bytes + 12, h->checkpoint_seq);
	memcpy(bytes + 16, h->salt, sizeof(h->salt));
	h->sum[0] = h->sum[1] = 0;
	wrep_wal_checksum(h->big_endian, bytes, 24, h->sum);
	rlog_put_be32(bytes + 24, h->sum[0]);
	rlog_put_be32(bytes + 28, h->sum[1]);
}

static inline void wal_frame_encode(const struct wrep_wal_header *h, const uint32_t before[2],
				    struct wrep_wal_frame *frame, const uint8_t *page,
				    uint8_t bytes[WREP_FRAME_HEADER_BYTES])
{
	rlog_put_be32(bytes, frame->pgno);
	rlog_put_be32(bytes + 4, frame->page_count);
	frame->sum[0] = before[0];
	frame->sum[1] = before[1];
	wrep_wal_checksum(h->big_endian, bytes, 8, frame->sum);
	wrep_wal_checksum(h->big_endian, page, h->page_size, frame->sum);
	wrep_wal_frame_header(h, frame->pgno, frame->page_count, frame->sum, bytes);
}

#endif
