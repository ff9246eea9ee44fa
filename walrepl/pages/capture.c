/* Judges each write to a -wal: does it complete a transaction?
 *
 * The good case: a writer appends frames, each a 24-byte header and a page. The chain (wal_chain.h) knows
 * where the next frame belongs, the scan position, and the running checksum there. A write that makes the
 * frame at the scan position whole and valid moves the scan on; a frame that names a database size makes it
 * a transaction, and that write is held back.
 *
 * The judgement is: were this write put into the backing file, would a recovery find one more
 * commit frame there? If so, and the writer has written all of the transaction (wal_writes.h), the write is held back. If it
 * has more to write, one of those bytes is spoiled (await_writer()). So the backing file alone never holds a transaction
 * that was not agreed, whatever the writer does. The invariant, between any two calls:
 *
 *   In the backing file the frames before the scan position are valid, no commit frame is among those
 *   behind the committed end, and the frame at the scan position is not valid: a recovery stops there.
 *
 * So a commit frame can join the chain only by a change that makes the frame at the scan position valid,
 * and every change of its bytes is looked at: a write into it; a write behind the end of the file, which
 * fills the hole in front of it with zeros, as a longer truncation does; another header, which makes the
 * frames that are there already valid or not, so that they are read (`recheck`). A write into a frame
 * before it moves the scan position back first. A header is not changed, nor a committed frame, but by one
 * that starts a new generation at offset 0. A refused write changes nothing: the scan goes back to the
 * first byte that the write would have changed, the hole included. And where a write was let through, but
 * only a part of it got into the file (a full disk), that part was never judged: what follows the committed
 * end is judged then, and made invalid if it completes something (wrep_capture_write_failed()).
 *
 * Memory: the chain, the held-back write, and the image list of the undecided transaction.
 */
#include "pages/capture.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "array.h"
#include "bytes.h"
#include "pages/inside.h"
#include "pages/pagesum.h"
#include "pages/wal_chain.h"
#include "pages/wal_writes.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "whole.h"

#define RESERVE_BYTES (256u << 10) /* of room in the backing file, ahead */
#define KERNEL_PAGE_BYTES 4096u	   /* every page size of Linux is a multiple */
#define SPOIL_BYTES (64u << 10)	   /* a multiple of every such size */

/* ---- opening, and what went wrong -------------------------------------------------------------- */

int wrep_capture_open(struct wrep_capture **out, int fd)
{
	struct wrep_capture *c = calloc(1, sizeof(*c));

	if (c == NULL)
		return -ENOMEM;
	c->chain.fd = fd;
	*out = c;
	return 0;
}

void wrep_capture_close(struct wrep_capture *c)
{
	if (c == NULL)
		return;
	wrep_wal_chain_close(&c->chain);
	wrep_wal_writes_close(&c->writes);
	wrep_extents_clear(&c->uncommitted);
	free(c->held);
	free(c->txn.images);
	free(c->content.slots);
	free(c);
}

void wrep_capture_forget(struct wrep_capture *c)
{
	assert(!c->undecided);
	c->chain.loaded = false;
	wrep_extents_clear(&c->uncommitted);
}

int wrep_capture_write_failed(struct wrep_capture *c, uint64_t off)
{
	uint64_t at = off;
	uint32_t expected = 0;
	uint8_t byte;
	int rc;

	assert(!c->undecided);
	wrep_extents_clear(&c->uncommitted);
	wrep_wal_writes_fail(&c->writes, off);
	wrep_wal_chain_reset(&c->chain);
	rc = wrep_wal_chain_load(&c->chain);
	if (rc != 0 || !c->chain.header_valid)
		return rc;
	if (c->before_valid && memcmp(c->before, c->chain.header_bytes, sizeof(c->before)) == 0)
		expected = c->before_committed;
	if (c->chain.committed <= expected)
		return 0;
	/* A byte of the write itself: that of the header, or of the first frame that nobody has agreed on. */
	if (expected > 0 || at >= WREP_WAL_HEADER_BYTES)
		at = at > wrep_wal_chain_offset(&c->chain, expected)
			     ? at
			     : wrep_wal_chain_offset(&c->chain, expected);
	rc = rlog_read_exact(c->chain.fd, &byte, 1, at);
	byte ^= 0xff;
	if (rc == 0)
		rc = rlog_write_all(c->chain.fd, &byte, 1, at);
	wrep_wal_chain_reset(&c->chain);
	return rc;
}

/* ---- transactions ------------------------------------------------------------------------------ */

static int compare_images(const void *a, const void *b)
{
	const struct wrep_wal_image *x = a, *y = b;

	if (x->pgno != y->pgno)
		return x->pgno < y->pgno ? -1 : 1;
	return x->offset < y->offset ? -1 : x->offset > y->offset;
}

/* Are frames [committed, commits) the last committed one again? */
static bool repeats_last(const struct wrep_capture *c, uint32_t commits)
{
	const struct wrep_wal_chain_frame *last;

	if (c->chain.committed == 0)
		return false;
	last = &c->chain.frames[c->chain.committed - 1];
	for (uint32_t i = c->chain.committed; i < commits; i++) {
		const struct wrep_wal_chain_frame *frame = &c->chain.frames[i];

		if (frame->pgno != last->pgno || frame->page_count != last->page_count ||
		    frame->hash != last->hash)
			return false;
	}
	return true;
}

/* Builds `c->txn` from the frames [committed, commits): the last image of each page that lies
 * within the database afterwards. Several commit frames, which came with one write, make one
 * transaction that leads to the last. 0 or -ENOMEM. */
static int build_txn(struct wrep_capture *c, uint32_t commits)
{
	struct wrep_wal_txn *txn = &c->txn;
	uint32_t lock_page = wrep_lock_page(c->chain.header.page_size);
	bool ascending = true;
	uint32_t count = 0, kept = 0;
	int rc = rlog_array_reserve(&txn->images, &c->image_capacity, commits - c->chain.committed,
				    sizeof(*txn->images));

	assert(c->chain.committed < commits && commits <= c->chain.scanned);
	if (rc != 0)
		return rc;
	txn->page_size = c->chain.header.page_size;
	txn->page_count = c->chain.frames[commits - 1].page_count;
	txn->end = wrep_wal_chain_offset(&c->chain, commits);
	for (uint32_t i = c->chain.committed; i < commits; i++) {
		const struct wrep_wal_chain_frame *frame = &c->chain.frames[i];
		struct wrep_wal_image *image = &txn->images[count];

		if (frame->pgno > txn->page_count || frame->pgno == lock_page)
			continue;
		image->pgno = frame->pgno;
		image->hash = frame->hash;
		image->offset = wrep_wal_chain_offset(&c->chain, i) + WREP_FRAME_HEADER_BYTES;
		if (count > 0 && image->pgno <= txn->images[count - 1].pgno)
			ascending = false;
		count++;
	}
	if (!ascending) {
		qsort(txn->images, count, sizeof(*txn->images), compare_images);
		for (uint32_t i = 0; i < count; i++) {
			if (i + 1 < count && txn->images[i + 1].pgno == txn->images[i].pgno)
				continue;
			txn->images[kept++] = txn->images[i];
		}
		count = kept;
	}
	txn->image_count = count;
	txn->repeats = repeats_last(c, commits);
	return 0;
}

static int hold_back(struct wrep_capture *c, const struct wrep_wal_write *w, uint32_t commits)
{
	int rc = rlog_array_reserve(&c->held, &c->held_capacity, w->len, 1);

	assert(!c->undecided);
	if (rc != 0)
		return rc;
	memcpy(c->held, w->data, w->len);
	c->held_len = w->len;
	c->held_off = w->off;
	c->held_committed = commits;
	c->undecided = true;
	return 0;
}

/* ---- writes ------------------------------------------------------------------------------------ */

/* Checks that the part of a write below the committed end only repeats what is there. 0, -EPERM or -EIO. */
static int check_committed(const struct wrep_capture *c, const struct wrep_wal_write *w)
{
	uint64_t end = wrep_wal_chain_committed_end(&c->chain) < wrep_wal_write_end(w)
			       ? wrep_wal_chain_committed_end(&c->chain)
			       : wrep_wal_write_end(w);
	uint8_t bytes[4096];

	for (uint64_t off = w->off; off < end;) {
		size_t part = end - off < sizeof(bytes) ? (size_t)(end - off) : sizeof(bytes);

		if (rlog_read_exact(c->chain.fd, bytes, part, off) != 0)
			return -EIO;
		if (memcmp(bytes, w->data + (off - w->off), part) != 0)
			return -EPERM;
		off += part;
	}
	return 0;
}

/* Judges a write into the header. 0: go on with the frames; -EPERM; -EIO. Sets `*restart` if a
 * generation starts. */
static int write_header(struct wrep_capture *c, const struct wrep_wal_write *w, bool *restart)
{
	uint8_t bytes[WREP_WAL_HEADER_BYTES] = {0};
	struct wrep_wal_header header;
	bool valid;

	if ((w->off > 0 || w->len < sizeof(bytes)) &&
	    rlog_read_some(c->chain.fd, bytes, sizeof(bytes), 0) < 0)
		return -EIO;
	wrep_wal_write_overlay(w, bytes, 0, sizeof(bytes));
	valid = (wrep_wal_write_end(w) >= sizeof(bytes) || c->chain.size >= sizeof(bytes)) &&
		wrep_wal_header_parse(bytes, &header);
	if (c->chain.committed > 0) {
		if (memcmp(bytes, c->chain.header_bytes, sizeof(bytes)) == 0)
			return check_committed(c, w);
		/* Only a whole header ends the generation: a torn one would leave what is
		 * committed without the header that makes it readable. */
		if (!valid || w->off > 0 || w->len < sizeof(bytes))
			return -EPERM;
	}
	if (!valid) {
		wrep_wal_chain_drop_frames(&c->chain);
		return 0;
	}
	wrep_wal_chain_start_generation(&c->chain, bytes, &header);
	*restart = true;
	return 0;
}

/* Does the write change whether the frame at the scan position is valid? */
static bool concerns_scan(const struct wrep_capture *c, const struct wrep_wal_write *w,
			  uint64_t old_size)
{
	uint64_t start = wrep_wal_chain_offset(&c->chain, c->chain.scanned);
	uint64_t end = wrep_wal_chain_offset(&c->chain, (uint64_t)c->chain.scanned + 1);

	if (c->chain.recheck)
		return true;
	if (w->off < end && wrep_wal_write_end(w) > start)
		return true;
	/* A hole that the write leaves behind it makes the frame whole, too. */
	return old_size < end && c->chain.size >= end;
}

/* Changes the byte at `gap`, which lies outside `w`. That makes its frame invalid.
 *
 * The kernel's cache needs the change too, which delays the reply. A program that repeats its pages would pay that at each
 * commit, so the old frames that follow are overwritten at the same time. The exception is a byte in the kernel's page of
 * `w`, because then the cache can only be dropped (fusefs/core/after_write.c). */
static int spoil(struct wrep_capture *c, const struct wrep_wal_write *w, uint64_t gap)
{
	const bool is_alone =
		gap / KERNEL_PAGE_BYTES <= (wrep_wal_write_end(w) - 1) / KERNEL_PAGE_BYTES ||
		!wrep_wal_writes_end_before(&c->writes, gap);
	const uint64_t ahead = is_alone ? gap + 1 : (gap / SPOIL_BYTES + 2) * SPOIL_BYTES;
	const uint64_t end = ahead < c->chain.size ? ahead : c->chain.size;
	AUTO_FREE uint8_t *bytes = malloc(end - gap);
	const int rc = bytes ? rlog_read_padded(c->chain.fd, bytes, 1, gap) : -ENOMEM;

	if (rc != 0)
		return rc;
	if (c->size_before < end) /* the gap is in a hole before `w` */
		c->size_before = end;
	c->spoiled = (struct wrep_spoiled){gap, end, (uint8_t)(bytes[0] + 1)};
	memset(bytes, c->spoiled.byte, end - gap);
	wrep_extents_forget(&c->uncommitted, c->chain.fd, gap, end);
	return rlog_write_all(c->chain.fd, bytes, end - gap, gap);
}

/* Leaves in `*commits` only the transactions of which the writer has written each byte.
 *
 * A frame can be valid earlier, with bytes that an older frame has left in its place. They are mostly what the writer is about
 * to write, but the checksum does not prove that: on a little-endian machine, only 16 of its bits tell two lists of small page
 * numbers apart. Nor may such a frame stay valid, since a recovery would find it if the writer died. So a byte that the
 * writer has yet to write is changed, which always changes the checksum. The frame becomes valid again with that byte.
 *
 * 0; -EPERM if no byte can be changed; or the -errno of the file. */
static int await_writer(struct wrep_capture *c, const struct wrep_wal_write *w, uint32_t *commits)
{
	const uint32_t found = *commits;
	uint32_t frame = c->chain.committed;
	uint64_t gap = 0;

	for (*commits = frame; frame < found; frame++) {
		const bool is_commit = c->chain.frames[frame].page_count != 0;

		gap = wrep_wal_writes_gap(&c->writes, frame, is_commit);
		if (gap)
			break;
		if (is_commit)
			*commits = frame + 1;
	}
	if (!gap)
		return 0;
	/* Until a new header is in the file, the bytes behind it are committed ones. Writes before any header were not followed. */
	if ((w->off <= gap && gap < wrep_wal_write_end(w)) || !c->before_valid ||
	    c->before_committed > c->chain.committed) {
		wrep_wal_chain_reset(&c->chain);
		return -EPERM;
	}
	wrep_wal_chain_set_scan(&c->chain, frame);
	return spoil(c, w, gap);
}

/* Follows the uncommitted frames in the write, and raises `*commits` if a transaction is complete. 0 or -errno. */
static int write_frames(struct wrep_capture *c, const struct wrep_wal_write *w, uint32_t *commits)
{
	uint64_t from = w->off > wrep_wal_chain_committed_end(&c->chain)
				? w->off
				: wrep_wal_chain_committed_end(&c->chain);
	uint64_t first = 0;
	int rc = wrep_wal_writes_add(&c->writes, &c->chain, w);

	if (from > WREP_WAL_HEADER_BYTES)
		first = (from - WREP_WAL_HEADER_BYTES) /
			wrep_wal_frame_bytes(c->chain.header.page_size);
	if (first < c->chain.scanned)
		wrep_wal_chain_set_scan(&c->chain, (uint32_t)first);
	if (rc == 0 && concerns_scan(c, w, c->size_before))
		rc = wrep_wal_chain_advance(&c->chain, w, commits);
	if (rc == 0)
		rc = wrep_wal_writes_judge(&c->writes, &c->chain);
	if (rc == 0)
		rc = await_writer(c, w, commits);
	return rc != 0 ? rc : wrep_wal_chain_absorb(&c->chain, w);
}

/* Does the work of wrep_capture_write(), without its cleanup. After any error but -EPERM the chain
 * must be reset. */
static int judge(struct wrep_capture *c, const struct wrep_wal_write *w,
		 const struct wrep_wal_txn **txn)
{
	bool restart = false;
	uint32_t commits;
	int rc = 0;

	c->size_before = c->chain.size;
	if (w->off < WREP_WAL_HEADER_BYTES)
		rc = write_header(c, w, &restart);
	else if (w->off < wrep_wal_chain_committed_end(&c->chain))
		rc = check_committed(c, w);
	if (rc != 0)
		return rc;
	if (c->chain.size < wrep_wal_write_end(w))
		c->chain.size = wrep_wal_write_end(w);
	if (!c->chain.header_valid ||
	    wrep_wal_write_end(w) <= wrep_wal_chain_committed_end(&c->chain))
		return 0;
	commits = c->chain.committed;
	rc = write_frames(c, w, &commits);
	if (rc != 0)
		return rc;
	if (commits == c->chain.committed)
		return 0;
	rc = build_txn(c, commits);
	if (rc != 0)
		return rc;
	c->held_restart = restart;
	rc = hold_back(c, w, commits);
	if (rc != 0)
		return rc;
	*txn = &c->txn;
	return 1;
}

int wrep_capture_write(struct wrep_capture *c, const void *buf, size_t len, uint64_t off,
		       const struct wrep_wal_txn **txn)
{
	struct wrep_wal_write w = {.data = buf, .len = len, .off = off};
	int rc;

	if (c->undecided)
		return -EBUSY;
	c->spoiled = (struct wrep_spoiled){0};
	if (len == 0)
		return 0;
	if (off > INT64_MAX || len > INT64_MAX - off)
		return -EFBIG;
	rc = wrep_wal_chain_load(&c->chain);
	if (rc != 0)
		return rc;
	c->before_valid = c->chain.header_valid;
	memcpy(c->before, c->chain.header_bytes, sizeof(c->before));
	c->before_committed = c->chain.committed;
	rc = judge(c, &w, txn);
	if (rc == 0) {
		wrep_extents_forget(&c->uncommitted, c->chain.fd, off, off + len);
		wrep_extents_add(&c->uncommitted, buf, len, off);
	}
	if (rc < 0)
		wrep_wal_writes_fail(&c->writes, off);
	if (rc < 0 && rc != -EPERM)
		wrep_wal_chain_reset(&c->chain);
	return rc;
}

int wrep_capture_check_read(struct wrep_capture *c, const struct wrep_piece *piece, size_t len)
{
	return wrep_extents_check(&c->uncommitted, c->chain.fd, piece, len);
}

bool wrep_capture_is_damaged(const struct wrep_capture *c)
{
	return c->uncommitted.has_found_damage;
}

bool wrep_capture_lacks_header(struct wrep_capture *c, uint64_t off)
{
	return off >= WREP_WAL_HEADER_BYTES && wrep_wal_chain_load(&c->chain) == 0 &&
	       !c->chain.header_valid;
}

bool wrep_capture_is_retry(const struct wrep_capture *c, uint64_t off)
{
	return wrep_wal_writes_is_retry(&c->writes, off);
}

bool wrep_capture_is_begun(const struct wrep_capture *c)
{
	return c->writes.count || c->writes.has_failed;
}

int wrep_capture_abandon(struct wrep_capture *c)
{
	if (c->undecided)
		return -EBUSY;
	wrep_wal_writes_abandon(&c->writes);
	return 0;
}

struct wrep_spoiled wrep_capture_spoiled(const struct wrep_capture *c)
{
	return c->spoiled;
}

uint64_t wrep_capture_size(const struct wrep_capture *c)
{
	return c->chain.size;
}

uint64_t wrep_capture_uncommitted(struct wrep_capture *c, size_t len, uint64_t off)
{
	if (wrep_wal_chain_load(&c->chain) != 0 ||
	    off + len <= wrep_wal_chain_committed_end(&c->chain))
		return 0;
	return off + len - wrep_wal_chain_committed_end(&c->chain);
}

uint64_t wrep_capture_appended(const struct wrep_capture *c, uint32_t *first, uint32_t *count,
			       uint32_t *page_size)
{
	const bool is_known =
		c->chain.loaded && c->chain.header_valid && c->writes.base == c->chain.committed;

	*first = c->chain.committed;
	*page_size = c->chain.header.page_size;
	*count = is_known ? c->writes.appended - c->writes.base : 0;
	return c->writes.attempt + c->chain.drops + c->chain.loads;
}

int wrep_capture_read_frames(const struct wrep_capture *c, uint32_t first, uint32_t count,
			     void *bytes)
{
	return rlog_read_exact(c->chain.fd, bytes,
			       count * (size_t)wrep_wal_frame_bytes(c->chain.header.page_size),
			       wrep_wal_chain_offset(&c->chain, first));
}

uint32_t wrep_capture_frame_pgno(const struct wrep_capture *c, const uint8_t *header)
{
	uint32_t pgno = rlog_get_be32(header);

	if (wrep_wal_frame_is_unsummed(header) || memcmp(header + 8, c->chain.header.salt, 8) == 0)
		return pgno;
	return 0;
}

int wrep_capture_image(struct wrep_capture *c, const struct wrep_wal_image *image, void *page)
{
	struct wrep_wal_write held = {.data = c->held, .len = c->held_len, .off = c->held_off};
	uint64_t start = image->offset;
	uint64_t end = start + c->chain.header.page_size;
	uint64_t from = held.off > start ? held.off : start;
	uint64_t to = wrep_wal_write_end(&held) < end ? wrep_wal_write_end(&held) : end;
	uint8_t *bytes = page;
	int rc = 0;

	assert(c->undecided);
	if (from >= to)
		return rlog_read_padded(c->chain.fd, page, c->chain.header.page_size, start);
	if (start < from)
		rc = rlog_read_padded(c->chain.fd, bytes, (size_t)(from - start), start);
	if (rc == 0 && to < end)
		rc = rlog_read_padded(c->chain.fd, bytes + (to - start), (size_t)(end - to), to);
	wrep_wal_write_overlay(&held, bytes, start, c->chain.header.page_size);
	return rc;
}

int wrep_capture_reserve(struct wrep_capture *c)
{
	const uint64_t end = c->held_off + c->held_len;

	assert(c->undecided);
	if (c->reserved_resets != c->chain.resets) {
		c->reserved_resets = c->chain.resets;
		c->reserved = 0;
	}
	if (end <= c->reserved || end <= c->size_before)
		return 0;
	/* Reserve ahead, so that the next commits need no call. A file system that cannot is asked
	 * again each time. */
	if (fallocate(c->chain.fd, FALLOC_FL_KEEP_SIZE, (off_t)c->held_off,
		      (off_t)(c->held_len + RESERVE_BYTES)) == 0) {
		c->reserved = end + RESERVE_BYTES;
		return 0;
	}
	if (fallocate(c->chain.fd, FALLOC_FL_KEEP_SIZE, (off_t)c->held_off, (off_t)c->held_len) ==
	    0)
		return 0;
	return errno == ENOSPC || errno == EDQUOT ? -ENOSPC : 0;
}

int wrep_capture_committed(struct wrep_capture *c)
{
	int rc;

	assert(c->undecided);
	wrep_extents_clear(&c->uncommitted);
	rc = rlog_write_all(c->chain.fd, c->held, c->held_len, c->held_off);
	if (rc == -ENOSPC || rc == -EDQUOT)
		return -ENOSPC;
	c->undecided = false;
	if (rc != 0) {
		wrep_wal_chain_reset(&c->chain);
		return rc;
	}
	assert(c->chain.committed < c->held_committed && c->held_committed <= c->chain.scanned);
	c->chain.committed = c->held_committed;
	wrep_wal_writes_commit(&c->writes, c->chain.committed);
	return 0;
}

void wrep_capture_refused(struct wrep_capture *c)
{
	/* The write, or the hole in front of it. */
	uint64_t from = c->held_off < c->size_before ? c->held_off : c->size_before;
	uint64_t first = 0;

	assert(c->undecided);
	c->undecided = false;
	wrep_wal_writes_fail(&c->writes, c->held_off);
	if (c->held_restart) {
		wrep_wal_chain_reset(
			&c->chain); /* the former generation is still in the backing file */
		return;
	}
	c->chain.size = c->size_before;
	c->chain.cached = 0;
	if (from > WREP_WAL_HEADER_BYTES)
		first = (from - WREP_WAL_HEADER_BYTES) /
			wrep_wal_frame_bytes(c->chain.header.page_size);
	if (first < c->chain.committed)
		first = c->chain.committed;
	if (first < c->chain.scanned)
		wrep_wal_chain_set_scan(&c->chain, (uint32_t)first);
	/* The frame that the write would have overwritten may have been valid before. */
	c->chain.recheck = true;
}

int wrep_capture_truncate(struct wrep_capture *c, uint64_t size)
{
	uint64_t old_size;
	uint32_t commits;
	int rc;

	if (c->undecided)
		return -EBUSY;
	rc = wrep_wal_chain_load(&c->chain);
	if (rc != 0)
		return rc;
	if (size != 0 && size < wrep_wal_chain_committed_end(&c->chain))
		return -EPERM;
	if (size < c->reserved)
		c->reserved = size;
	old_size = c->chain.size;
	c->chain.size = size;
	wrep_wal_writes_cut(&c->writes, size);
	wrep_extents_forget(&c->uncommitted, c->chain.fd, size, UINT64_MAX);
	if (size < WREP_WAL_HEADER_BYTES) {
		wrep_wal_chain_drop_frames(&c->chain);
		return 0;
	}
	if (!c->chain.header_valid)
		return 0;
	if (wrep_wal_chain_offset(&c->chain, c->chain.scanned) > size)
		wrep_wal_chain_set_scan(&c->chain, (uint32_t)((size - WREP_WAL_HEADER_BYTES) /
							      wrep_wal_frame_bytes(
								      c->chain.header.page_size)));
	if (size < old_size) {
		c->chain.cached = 0;
		return 0;
	}
	/* A longer file gets zeros. They must not complete a transaction, because this call cannot wait. */
	commits = c->chain.committed;
	rc = wrep_wal_chain_advance(&c->chain, &wrep_wal_write_nothing, &commits);
	if (rc == 0 && commits > c->chain.committed)
		rc = -EPERM;
	if (rc != 0)
		wrep_wal_chain_reset(&c->chain);
	return rc;
}

/* ---- the checksum VFS ---- */

#define STAMP_BYTES 8
#define RESERVED_AT 20 /* in page 1: SQLite's file format, section 1.3.4 */

/* Does the page end with a valid checksum of SQLite's cksumvfs? cksmCompute() is the checksum of the -wal, little-endian. */
static bool is_stamped(const uint8_t *page, uint32_t page_size)
{
	const uint8_t *stamp = page + page_size - STAMP_BYTES;
	uint32_t sum[2] = {0, 0};

	wrep_wal_checksum(false, page, page_size - STAMP_BYTES, sum);
	return rlog_get32(stamp) == sum[0] && rlog_get32(stamp + 4) == sum[1];
}

/* Must the pages carry cksumvfs's checksums: has the database any, or does `txn` make room for them? 1, 0 or -errno. `page`
 * is scratch space. */
static int wants_stamps(struct wrep_capture *c, const struct wrep_wal_txn *txn, int db_fd,
			uint8_t *page)
{
	ssize_t n = rlog_read_some(db_fd, page, RESERVED_AT + 1, 0);
	int rc;

	if (n > RESERVED_AT && page[RESERVED_AT] == STAMP_BYTES) {
		n = rlog_read_some(db_fd, page, txn->page_size, 0);
		return n < 0 ? (int)n : n == txn->page_size && is_stamped(page, txn->page_size);
	}
	if (n < 0)
		return (int)n;
	if (!txn->image_count || txn->images[0].pgno != 1)
		return 0;
	rc = wrep_capture_image(c, &txn->images[0], page);
	return rc ? rc : page[RESERVED_AT] == STAMP_BYTES;
}

int wrep_wal_stamps_check(struct wrep_capture *c, const struct wrep_wal_txn *txn, int db_fd)
{
	uint8_t *page = malloc(txn->page_size);
	const int wanted = page ? wants_stamps(c, txn, db_fd, page) : -ENOMEM;
	int rc = wanted < 0 ? wanted : 0;

	for (uint32_t i = 0; wanted > 0 && !rc && i < txn->image_count; i++) {
		rc = wrep_capture_image(c, &txn->images[i], page);
		if (!rc && !is_stamped(page, txn->page_size))
			rc = -ENOTSUP;
	}
	free(page);
	return rc;
}
