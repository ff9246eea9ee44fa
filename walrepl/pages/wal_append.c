#include "pages/wal_append.h"

#include <string.h>
#include "bytes.h"

bool wrep_wal_frame_is_unsummed(const uint8_t header[WREP_FRAME_HEADER_BYTES])
{
	static const uint8_t zeros[16];

	return memcmp(header + 8, zeros, sizeof(zeros)) == 0 && rlog_get_be32(header) != 0;
}

/* Follows the part of `w` in the frame [start, end). Does that part end a transaction? */
static bool follow_frame(struct wrep_wal_append *a, const struct wrep_wal_write *w, uint64_t start,
			 uint64_t end)
{
	const uint64_t page = start + WREP_FRAME_HEADER_BYTES;
	const uint64_t reached = wrep_wal_write_end(w) < end ? wrep_wal_write_end(w) : end;

	if (reached > page)
		a->unsummed = 0;
	if (w->off <= start)
		a->start = start;
	else if (a->start != start || w->off > a->end)
		return false;
	a->end = reached;
	wrep_wal_write_overlay(w, a->header, start, sizeof(a->header));
	if (reached < page || rlog_get_be32(a->header + 4) == 0)
		return false;
	if (!wrep_wal_frame_is_unsummed(a->header))
		return reached == end || a->unsummed == start;
	if (reached == end)
		a->unsummed = start;
	return false;
}

uint64_t wrep_wal_append_follow(struct wrep_wal_append *a, const struct wrep_wal_chain *chain,
				const struct wrep_wal_write *w)
{
	const uint64_t frame_bytes = wrep_wal_frame_bytes(chain->header.page_size);
	uint64_t frame = 0, ended = 0;

	if (w->off < WREP_WAL_HEADER_BYTES)
		*a = (struct wrep_wal_append){0};
	else
		frame = (w->off - WREP_WAL_HEADER_BYTES) / frame_bytes;
	for (uint64_t start = wrep_wal_chain_offset(chain, frame); start < wrep_wal_write_end(w);
	     start += frame_bytes) {
		frame++;
		if (follow_frame(a, w, start, start + frame_bytes))
			ended = frame;
	}
	return ended;
}
