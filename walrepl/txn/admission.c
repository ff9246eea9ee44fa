/* See admission.h. */
#include "txn/admission.h"

#include <sys/param.h>
#include <sys/stat.h>
#include "base/report.h"
#include "base/room.h"
#include "pages/overlay.h"
#include "peer_disks.h"
#include "txn/streaming.h"

/* How much of `bytes` has not gone to the Raft log ahead of the commit. */
static uint64_t unsent(const struct wrep_db *db, uint64_t bytes) REQUIRES(db->lock)
{
	return bytes - MIN(bytes, wrep_streaming_sent_bytes(db));
}

/* The space that `bytes` take on their way: in the Raft log, and in the spool. The overlay serves as the spool if the commit
 * `is_whole`, with every page of the file (wrep_plain_lend_pages()). */
static uint64_t sending(uint64_t bytes, bool is_whole)
{
	return is_whole ? bytes : 2 * bytes;
}

/* How many of `bytes` may need new blocks in a file that will have `size` bytes. The others replace its content. */
static uint64_t growth(const struct wrep_db *db, uint64_t bytes, uint64_t size) REQUIRES(db->lock)
{
	struct stat st;

	if (fstat(db->files[WREP_DB]->fd, &st))
		return bytes;
	return MIN(bytes, size - MIN(size, (uint64_t)st.st_blocks * 512));
}

/* Claims room for a transaction of `bytes`, of which the overlay has `held_bytes`, written up to byte `end`. 0 or -ENOSPC. */
static int admit_large(struct wrep_db *db, uint64_t bytes, uint64_t held_bytes, uint64_t end)
	REQUIRES(db->lock)
{
	struct wrep_room *room = &db->w->room;
	const uint64_t size = MAX(wrep_overlay_size(db->overlay), end + WREP_LARGE_BYTES);
	const uint64_t others = room->claimed_bytes - wrep_overlay_claimed_bytes(db->overlay);
	const bool is_whole =
		!db->state.sum.page_count && held_bytes >= wrep_overlay_size(db->overlay);
	const uint64_t claim = sending(unsent(db, bytes), is_whole) + growth(db, bytes, size);
	const struct wrep_demand demand = {
		.name = db->name,
		.bytes = others + claim + bytes - held_bytes,
		/* Another node begins to apply a commit only if all its pages fit once more. */
		.peer_bytes = others + sending(unsent(db, bytes), false) + bytes,
		.leaves = WREP_LEAVES_FLOOR,
		.extra_bytes = bytes,
	};
	const int rc = wrep_room_admit(db->w, &demand);

	if (!rc)
		wrep_overlay_claim(db->overlay, &room->claimed_bytes, claim);
	return rc;
}

/* Does the file have the last page of the write, so that the write takes space only until the next snapshot? */
static bool overwrites(const struct wrep_db *db, uint64_t end) REQUIRES(db->lock)
{
	const struct wrep_pagesum *sum = &db->state.sum;

	return end <= (uint64_t)sum->page_count * sum->page_size &&
	       sum->hash[(end - 1) / sum->page_size];
}

int wrep_admission_write(struct wrep_db *db, size_t len, uint64_t off)
{
	const uint64_t before = wrep_overlay_page_bytes_with(db->overlay, 0, 0);
	const uint64_t after = wrep_overlay_page_bytes_with(db->overlay, len, off);
	const uint64_t step_end = roundup(after, WREP_LARGE_BYTES);
	const bool is_short = wrep_space_is_short(db->w, len);
	const bool is_large = off + len > WREP_LARGE_BYTES;

	if (off + len > WREP_PLAIN_PAGE_BYTES && db->sync.sumfile == WREP_SUMFILE_NONE &&
	    wrep_room_admit_sumfile(db->w, db->name))
		return -ENOSPC;
	if (after > WREP_LARGE_BYTES)
		return before > step_end - WREP_LARGE_BYTES
			       ? 0
			       : admit_large(db, step_end, before, off + len);
	if (!is_short || after == before || overwrites(db, off + len))
		return 0;
	return wrep_room_admit(db->w,
			       &(struct wrep_demand){
				       .name = db->name,
				       .bytes = 3 * after - before,
				       .leaves = is_large ? WREP_LEAVES_FLOOR : WREP_LEAVES_LITTLE,
			       });
}

int wrep_admission_commit(const struct wrep_commit *c, uint64_t new_bytes)
{
	const uint64_t bytes = (uint64_t)c->change_count * c->page_size;
	const struct wrep_demand demand = {
		.name = c->db->name,
		.bytes =
			sending(unsent(c->db, bytes), c->change_count == c->page_count) + new_bytes,
		.leaves = WREP_LEAVES_HALF_FLOOR,
	};

	return bytes > WREP_LARGE_BYTES ? wrep_room_admit(c->db->w, &demand) : 0;
}

void wrep_admission_sending(const struct wrep_commit *c, uint32_t pages)
{
	const uint64_t bytes =
		sending((uint64_t)pages * c->page_size, c->change_count == c->page_count);

	if (c->db->overlay && bytes < wrep_overlay_claimed_bytes(c->db->overlay))
		wrep_overlay_claim(c->db->overlay, &c->db->w->room.claimed_bytes, bytes);
}

uint64_t wrep_new_file_bytes(uint64_t bytes)
{
	if (bytes > WREP_LARGE_BYTES)
		bytes = roundup(bytes, WREP_LARGE_BYTES);
	return bytes + sending(bytes, true) + bytes; /* the overlay, the Raft log and the file */
}

/* How many of the `bytes` that precede a new file of `file_bytes` the Raft log still holds then. It keeps half of its target size
 * until the disk is nearly full, but a file of over 10 MiB is refused before that. */
static uint64_t kept_in_log(struct wrep *w, uint64_t bytes, uint64_t file_bytes)
{
	const uint64_t kept = file_bytes > (10U << 20) ? wrep_log_bytes(w) / 2 : 0;
	struct rlog_status status;

	rlog_status(w->log, &status);
	return MIN(bytes, kept - MIN(kept, status.log_bytes));
}

int wrep_admits_room(struct wrep *w, uint64_t bytes, uint64_t file_bytes)
{
	const uint64_t earlier = bytes - MIN(bytes, wrep_new_file_bytes(file_bytes));
	const uint64_t all = bytes + kept_in_log(w, earlier, file_bytes) + w->room.claimed_bytes;
	const struct wrep_demand demand = {
		.name = "(restore or import)",
		.bytes = all,
		.peer_bytes = all,
		.leaves =
			file_bytes > WREP_LARGE_BYTES ? WREP_LEAVES_FLOOR : WREP_LEAVES_HALF_FLOOR,
		.extra_bytes = file_bytes,
	};

	/* A demand that leaves little would count against this node, so a small one is left to the write. */
	return bytes > WREP_LARGE_BYTES ? wrep_room_admit(w, &demand) : 0;
}
