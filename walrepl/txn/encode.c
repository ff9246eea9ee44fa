/* Encodes a transaction as Raft entries. */
#include "txn/encode.h"

#include <assert.h>
#include <errno.h>
#include <string.h>
#include <time.h>
#include "base/report.h"
#include "base/wrep.h"
#include "db/db.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "pages/pagesum.h"
#include "pages/wal_chain.h"
#include "record/entry.h"
#include "sqlite/formats.h"
#include "txn/admission.h"
#include "txn/sender.h"

/* The position of the `i`-th unsent page among all pages of the transaction. */
static uint32_t position(const struct wrep_commit *c, uint32_t i)
{
	assert(i < c->sending.unsent_count);
	return c->sending.unsent ? c->sending.unsent[i] : i;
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
		const struct wrep_wal_image *image = &c->txn->images[position(c, i)];

		n = wrep_capture_image(db->capture, image, pages);
		if (n < 0 || wrep_page_hash(pgno, pages, c->page_size) == image->hash)
			return n < 0 ? (int)n : 1;
		wrep_damagef(db->w, true,
			     "commit refused: the disk has changed a page in the -wal database=%s",
			     db->name);
		return -EIO;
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

/* Reads the unsent images [from, from + e->image_count) into the entry. 0 or -errno. */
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

/* Encodes `e`, with the unsent images from number `from` on, into a new buffer. 0 or -errno. */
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

	if (c->member.count && c->page_size)
		group_max = wrep_entry_group_images_max(c->page_size, c->member.count);
	/* A COMMIT that drops pages has no room for images, and a group's entry little for each member: what
	 * is too much for that goes ahead, all of it. */
	c->sending.parts = c->sending.guessed;
	if (c->sending.dropped_count || (c->member.count && c->sending.unsent_count > group_max))
		c->sending.parts += (c->sending.unsent_count + per_entry - 1) / per_entry;
	else if (c->sending.unsent_count && !c->member.count)
		c->sending.parts += (c->sending.unsent_count - 1) / per_entry;
}

/* How many images the parts before `part` hold, not counting parts that were streamed ahead. */
static uint32_t images_before(const struct wrep_commit *c, uint32_t part)
{
	uint64_t count = (uint64_t)(part - c->sending.guessed) * images_per_entry(c);

	assert(part >= c->sending.guessed);
	return count < c->sending.unsent_count ? (uint32_t)count : c->sending.unsent_count;
}

int wrep_commit_encode_part(struct wrep_commit *c, struct rlog_request **out)
{
	uint32_t from = images_before(c, c->sending.out->next_part);
	uint32_t count = images_before(c, c->sending.out->next_part + 1) - from;
	struct wrep_entry e = {
		.type = WREP_ENTRY_PAGES,
		.db_id = c->db->id,
		.origin = c->db->w->origin,
		.sequence = c->sending.out->sequence,
		.page_size = c->page_size,
		.part = c->sending.out->next_part,
		.image_count = count,
		.plain = c->mode == WREP_COMMIT_PLAIN,
	};
	struct rlog_buf *buf;
	int rc = encode_piece(c, &e, from, &buf);

	assert(count > 0);
	if (rc < 0)
		return rc;
	wrep_admission_sending(c, c->sending.unsent_count - from);
	*out = wrep_outgoing_part(c->db, c->sending.out, buf);
	if (!*out)
		return -ENOMEM;
	(*out)->format = wrep_entry_level(&e);
	return 0;
}

void wrep_commit_describe(const struct wrep_commit *c, struct wrep_entry *e)
{
	struct timespec now;

	memset(e, 0, WREP_ENTRY_NAMELESS_BYTES);
	e->type = WREP_ENTRY_COMMIT;
	e->db_id = c->db->id;
	e->origin = c->db->w->origin;
	e->sequence = c->sending.out->sequence;
	e->page_size = c->page_size;
	e->part = c->sending.parts;
	e->image_count = c->sending.dropped_count
				 ? 0
				 : c->sending.unsent_count - images_before(c, c->sending.parts);
	e->commit_mode = c->mode;
	e->base_version = c->base_version;
	e->checksum = c->checksum;
	e->page_count = c->page_count;
	e->total_pages = c->change_count;
	e->dropped_count = c->sending.dropped_count;
	e->plain = c->mode == WREP_COMMIT_PLAIN;
	e->tail = c->tail;
	e->joins = c->joins;
	e->checks_directories = !e->plain && !wrep_db_holds_database(c->db);
	e->is_timed = !e->plain;
	clock_gettime(CLOCK_REALTIME, &now);
	e->mtime_ns = e->is_timed ? now.tv_sec * (int64_t)RLOG_NS_PER_S + now.tv_nsec : c->mtime_ns;
}

int wrep_commit_fill(struct wrep_commit *c, struct wrep_entry *e)
{
	int rc = c->sending.out->failed ? c->sending.out->failed
					: fill_piece(c, e, images_before(c, c->sending.parts));

	assert(c->member.count && !c->sending.sent);
	assert(c->db->pending == c);
	for (uint32_t i = 0; i < c->sending.dropped_count && !rc; i++)
		wrep_entry_set_dropped(e, i, c->sending.dropped[i]);
	c->sending.sent = !rc;
	return rc;
}

int wrep_commit_encode(struct wrep_commit *c, struct rlog_request **out)
{
	struct wrep_entry e;
	int rc;

	assert(c->sending.out->next_part == c->sending.parts && !c->sending.out->in_flight);
	assert(!c->member.count);
	wrep_commit_describe(c, &e);
	rc = encode_piece(c, &e, images_before(c, c->sending.parts), &c->request.buf);
	if (rc < 0)
		return rc;
	for (uint32_t i = 0; i < c->sending.dropped_count; i++)
		wrep_entry_set_dropped(&e, i, c->sending.dropped[i]);
	c->request.format = wrep_entry_level(&e);
	*out = &c->request;
	return 0;
}
