/* The entries of a transaction. Its page images are read from the -wal or the overlay when an entry is due, straight
 * into that entry. commit.c decides when that is. */
#include "txn/commit_entries.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include "base/wrep.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "pages/wal_chain.h"
#include "sqlite/file_format.h"

/* Where the `i`-th of the pages that are to be sent is among those of the transaction. */
static uint32_t position(const struct wrep_commit *c, uint32_t i)
{
	assert(i < c->send_count);
	return c->unsent ? c->unsent[i] : i;
}

static uint32_t page_number(const struct wrep_commit *c, uint32_t i)
{
	return c->txn ? c->txn->images[position(c, i)].pgno : c->changes[position(c, i)].pgno;
}

/* Reads the image of the `i`-th page, and of up to `most - 1` that follow it in the overlay. Their number, or -errno. */
static int read_images(struct wrep_commit *c, uint32_t i, uint32_t most, uint8_t *pages)
	REQUIRES(c->db->lock)
{
	const uint32_t pgno = page_number(c, i);
	struct wrep_db *db = c->db;
	uint32_t count = 1;
	size_t len;
	ssize_t n;

	if (c->txn) {
		n = wrep_capture_image(db->capture, &c->txn->images[position(c, i)], pages);
		return n < 0 ? (int)n : 1;
	}
	while (count < most && page_number(c, i + count) == pgno + count)
		count++;
	len = (size_t)count * c->page_size;
	n = wrep_overlay_read(db->overlay, db->files[WREP_DB]->fd, pages, len,
			      (uint64_t)(pgno - 1) * c->page_size);
	if (n < 0)
		return (int)n;
	memset(pages + n, 0, len - (size_t)n);
	return (int)count;
}

/* Put images [from, from + e->image_count) into their places in the entry. */
static int fill_piece(struct wrep_commit *c, struct wrep_entry *e, uint32_t from)
	REQUIRES(c->db->lock)
{
	for (uint32_t i = 0, read = 0; i < e->image_count; i++) {
		uint8_t *page = (uint8_t *)e->images + (size_t)i * c->page_size;
		const uint32_t pgno = page_number(c, from + i);
		const int rc = i < read ? 0 : read_images(c, from + i, e->image_count - i, page);

		if (rc < 0)
			return rc;
		read += (uint32_t)rc;
		wrep_entry_set_pgno(e, i, pgno);
		if (pgno == 1 && c->mode != WREP_COMMIT_PLAIN) {
			c->sets_wal_mode = true;
			c->wal_mode = wrep_page1_is_wal(page);
		}
	}
	return 0;
}

/* Encode them into one entry. */
static int encode_piece(struct wrep_commit *c, struct wrep_entry *e, uint32_t from,
			struct rlog_buf **out) REQUIRES(c->db->lock)
{
	struct rlog_buf *buf = wrep_entry_alloc(e);
	int rc = buf ? fill_piece(c, e, from) : -ENOMEM;

	if (rc < 0)
		rlog_buf_unref(buf);
	else
		*out = buf;
	return rc;
}

static uint32_t images_per_entry(const struct wrep_commit *c)
{
	return c->page_size ? wrep_entry_images_max(c->page_size) : 1;
}

void wrep_commit_count_parts(struct wrep_commit *c)
{
	const uint32_t per_entry = images_per_entry(c);
	uint32_t group_max = 0;

	if (c->member_count && c->page_size)
		group_max = wrep_entry_group_images_max(c->page_size, c->member_count);
	/* A COMMIT that drops pages has no room for images, and a group's entry little for each member: what
	 * is too much for that goes ahead, all of it. */
	c->parts = c->guessed;
	if (c->dropped_count || (c->member_count && c->send_count > group_max))
		c->parts += (c->send_count + per_entry - 1) / per_entry;
	else if (c->send_count && !c->member_count)
		c->parts += (c->send_count - 1) / per_entry;
}

/* Images in the parts in front of that one, but for those that left before the transaction was complete. */
static uint32_t images_before(const struct wrep_commit *c, uint32_t part)
{
	uint64_t count = (uint64_t)(part - c->guessed) * images_per_entry(c);

	assert(part >= c->guessed);
	return count < c->send_count ? (uint32_t)count : c->send_count;
}

int wrep_commit_encode_part(struct wrep_commit *c, struct rlog_request **out)
{
	uint32_t from = images_before(c, c->out->next_part);
	uint32_t count = images_before(c, c->out->next_part + 1) - from;
	struct wrep_entry e = {
		.type = WREP_ENTRY_PAGES,
		.db_id = c->db->id,
		.origin = c->db->w->origin,
		.sequence = c->out->sequence,
		.page_size = c->page_size,
		.part = c->out->next_part,
		.image_count = count,
		.plain = c->mode == WREP_COMMIT_PLAIN,
	};
	struct rlog_buf *buf;
	int rc = encode_piece(c, &e, from, &buf);

	assert(count > 0);
	if (rc < 0)
		return rc;
	*out = wrep_outgoing_part(c->db, c->out, buf);
	if (!*out)
		return -ENOMEM;
	(*out)->format = wrep_entry_level(&e);
	return 0;
}

void wrep_commit_describe(const struct wrep_commit *c, struct wrep_entry *e)
{
	*e = (struct wrep_entry){
		.type = WREP_ENTRY_COMMIT,
		.db_id = c->db->id,
		.origin = c->db->w->origin,
		.sequence = c->out->sequence,
		.page_size = c->page_size,
		.part = c->parts,
		.image_count = c->dropped_count ? 0 : c->send_count - images_before(c, c->parts),
		.commit_mode = c->mode,
		.base_version = c->base_version,
		.checksum = c->checksum,
		.page_count = c->page_count,
		.total_pages = c->change_count,
		.dropped_count = c->dropped_count,
		.plain = c->mode == WREP_COMMIT_PLAIN,
		.tail = c->tail,
		.mtime_ns = c->mtime_ns,
	};
}

int wrep_commit_fill(struct wrep_commit *c, struct wrep_entry *e)
{
	int rc = c->out->failed ? c->out->failed : fill_piece(c, e, images_before(c, c->parts));

	assert(c->member_count && !c->sent);
	assert(c->db->pending == c);
	for (uint32_t i = 0; i < c->dropped_count && !rc; i++)
		wrep_entry_set_dropped(e, i, c->dropped[i]);
	c->sent = !rc;
	return rc;
}

int wrep_commit_encode(struct wrep_commit *c, struct rlog_request **out)
{
	struct wrep_entry e;
	int rc;

	assert(c->out->next_part == c->parts && !c->out->in_flight);
	assert(!c->member_count);
	wrep_commit_describe(c, &e);
	rc = encode_piece(c, &e, images_before(c, c->parts), &c->request.buf);
	if (rc < 0)
		return rc;
	for (uint32_t i = 0; i < c->dropped_count; i++)
		wrep_entry_set_dropped(&e, i, c->dropped[i]);
	c->request.format = wrep_entry_level(&e);
	*out = &c->request;
	return 0;
}
