/* See playback.h. The -wal as SQLite recovers it (file format, section 4): the frames whose chain is valid, up to
 * the last one that commits; the newest image of a page counts, and that frame says how long the database is.
 */
#include "pages/playback.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "bytes.h"
#include "pages/overlay.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "whole.h"

/* The page size of the database that the overlay shows; 0: an empty one, or none. */
static uint32_t page_size_of(struct wrep_overlay *o, int base_fd)
{
	uint8_t head[18];

	if (wrep_overlay_read(o, base_fd, head, sizeof head, 0) != sizeof head)
		return 0;
	return wrep_page1_page_size(head);
}

/* ---- a -wal ------------------------------------------------------------------------------------- */

struct wal {
	struct wrep_input input;
	bool needs_one_commit; /* the rest is not read */
	struct wrep_wal_header header;
	uint32_t count;	     /* of the frames that count: up to the last one that commits, */
	uint32_t page_count; /* which says this */
	bool keeps_journal;  /* its page 1 names a rollback journal: RBU has built it */
};

/* Go through the valid frames, at most `max` of them: count them, and write them into `o`, unless it is NULL. */
static int go_through(struct wal *w, uint32_t max, struct wrep_overlay *o, int base_fd)
{
	const struct wrep_wal_header *h = &w->header;
	const size_t frame_bytes = wrep_wal_frame_bytes(h->page_size);
	uint8_t *bytes = malloc(frame_bytes);
	uint32_t sum[2] = {h->sum[0], h->sum[1]};
	int rc = bytes ? 0 : -ENOMEM;

	w->count = w->page_count = 0;
	for (uint32_t i = 0; i < max && !rc && !(w->count && w->needs_one_commit); i++) {
		const uint8_t *page = bytes + WREP_FRAME_HEADER_BYTES;
		const ssize_t got = wrep_input_read(&w->input, bytes, frame_bytes,
						     wrep_wal_frame_offset(h->page_size, i));
		struct wrep_wal_frame f;

		if (got != (ssize_t)frame_bytes || !wrep_wal_frame_parse(h, sum, bytes, page, &f)) {
			rc = got < 0 ? (int)got : 0; /* else its end, or that of what is valid */
			break;
		}
		memcpy(sum, f.sum, sizeof sum);
		if (f.pgno == 1)
			w->keeps_journal = !wrep_page1_is_wal(page);
		if (f.page_count) {
			w->count = i + 1;
			w->page_count = f.page_count;
		}
		if (o)
			rc = wrep_overlay_write(o, base_fd, page, h->page_size,
						(uint64_t)(f.pgno - 1) * h->page_size);
	}
	free(bytes);
	return rc;
}

/* Reads the header and counts the frames. 1; 0: it holds no commit; -errno. */
static int open_wal(struct wal *w)
{
	uint8_t bytes[WREP_WAL_HEADER_BYTES];
	int rc = (int)wrep_input_read(&w->input, bytes, sizeof bytes, 0);

	if (rc != sizeof bytes || !wrep_wal_header_parse(bytes, &w->header))
		return rc < 0 ? rc : 0;
	rc = go_through(w, UINT32_MAX, NULL, -1);
	return rc ? rc : w->count > 0;
}

int wrep_playback_wal_holds(int wal_fd)
{
	return wrep_playback_holds(&(struct wrep_input){.fd = wal_fd}, true);
}

/* A transaction that changes the size writes page 1. So a first one without page 1 gives the size at which the -wal began. A
 * database that is longer has got its last page, `last`, from a checkpoint of this -wal. 1, 0 or -errno. */
static int explains_size(const struct wal *w, uint32_t page_count, const uint8_t *last)
{
	const uint32_t page_size = w->header.page_size;
	const size_t frame_bytes = wrep_wal_frame_bytes(page_size);
	AUTO_FREE uint8_t *frame = malloc(frame_bytes);
	uint32_t first_count = 0;

	for (uint32_t i = 0; i < w->count; i++) {
		const uint64_t off = wrep_wal_frame_offset(page_size, i);
		const int rc =
			frame ? wrep_input_read_exact(&w->input, frame, frame_bytes, off) : -ENOMEM;

		if (rc)
			return rc;
		const uint32_t pgno = rlog_get_be32(frame);

		if (!first_count) {
			first_count = rlog_get_be32(frame + 4);
			if (pgno == 1 || first_count >= page_count)
				return true;
		}
		if (pgno == page_count && !memcmp(frame + WREP_FRAME_HEADER_BYTES, last, page_size))
			return true;
	}
	return !last[0] && !memcmp(last, last + 1, page_size - 1); /* it was never written */
}

static bool read_database(struct wrep_overlay *o, int fd, void *buf, size_t len, uint64_t off)
{
	return wrep_overlay_read(o, fd, buf, len, off) == (ssize_t)len;
}

/* Is it certain that the -wal holds transactions of another database? SQLite's formats often cannot tell. 1, 0 or -errno. */
static int is_foreign(const struct wal *w, struct wrep_overlay *o, int db_fd)
{
	uint8_t head[WREP_DB_HEADER_BYTES];
	uint32_t page_size, page_count;
	int rc;

	if (!read_database(o, db_fd, head, sizeof head, 0) ||
	    !wrep_db_header_parse(head, &page_size, &page_count))
		return false;
	if (page_size != w->header.page_size)
		return true;
	if (!wrep_page1_is_wal(head))
		return !w->keeps_journal;
	AUTO_FREE uint8_t *last = malloc(page_size);

	if (!last)
		return -ENOMEM;
	if (!page_count ||
	    !read_database(o, db_fd, last, page_size, (uint64_t)(page_count - 1) * page_size))
		return false;
	rc = explains_size(w, page_count, last);
	return rc < 0 ? rc : !rc;
}

static int play_wal(struct wal *w, struct wrep_overlay *o, int base_fd)
{
	const uint32_t count = w->count, page_size = page_size_of(o, base_fd);
	int rc;

	if (w->header.page_size != page_size)
		return -EBADMSG;
	rc = go_through(w, count, o, base_fd);
	if (!rc && w->count != count)
		rc = -EIO; /* somebody writes to it */
	return rc ? rc : wrep_overlay_truncate(o, (uint64_t)w->page_count * page_size);
}

int wrep_playback_wal(int wal_fd, struct wrep_overlay *o, int base_fd)
{
	struct wal w = {.input.fd = wal_fd};
	const int rc = open_wal(&w);

	return rc <= 0 ? rc : play_wal(&w, o, base_fd);
}

/* ---- a -journal ---------------------------------------------------------------------------------- */

/* As wrep_journal_read_header(). */
static int read_header(const struct wrep_input *s, uint64_t off, struct wrep_journal_header *h)
{
	uint8_t bytes[WREP_JOURNAL_HEADER_BYTES];
	const int got = (int)wrep_input_read(s, bytes, sizeof bytes, off);

	if (got < 0)
		return got;
	return wrep_journal_begins(bytes, (size_t)got) &&
	       wrep_journal_header_parse(bytes, (size_t)got, h);
}

int wrep_playback_journal_holds(int journal_fd)
{
	return wrep_playback_holds(&(struct wrep_input){.fd = journal_fd}, false);
}

struct journal {
	struct wrep_input input;
	int base_fd;
	uint64_t size;
	struct wrep_journal_header first;
	struct wrep_overlay *overlay;
	uint8_t *record; /* room for one */
	uint8_t *done;	 /* a bit for each page of the database as it was */
	/* Takes the first image of each page. 1 or -errno. */
	int (*take)(struct journal *j, const uint8_t *page, uint64_t off);
};

static int write_page(struct journal *j, const uint8_t *page, uint64_t off)
{
	const int rc = wrep_overlay_write(j->overlay, j->base_fd, page, j->first.page_size, off);

	return rc < 0 ? -EIO : 1;
}

static int compare_page(struct journal *j, const uint8_t *page, uint64_t off)
{
	const size_t len = j->first.page_size;
	AUTO_FREE uint8_t *shown = malloc(len);

	if (!shown || wrep_overlay_read(j->overlay, j->base_fd, shown, len, off) != (ssize_t)len)
		return -EIO;
	return memcmp(shown, page, len) == 0 ? 1 : -EBADMSG;
}

/* 1; 0: here it ends; -errno. */
static int play_record(struct journal *j, uint64_t off, uint32_t nonce)
{
	const uint32_t page_size = j->first.page_size;
	const uint8_t *page = j->record + 4;
	uint32_t pgno;
	int rc;

	if (off + page_size + 8 > j->size)
		return 0;
	rc = wrep_input_read_exact(&j->input, j->record, page_size + 8, off);
	if (rc)
		return rc == -EILSEQ ? rc : -EIO;
	pgno = rlog_get_be32(j->record);
	if (!pgno || pgno == wrep_lock_page(page_size) ||
	    wrep_journal_checksum(page, page_size, nonce) != rlog_get_be32(page + page_size))
		return 0;
	if (pgno > j->first.page_count || (j->done[pgno / 8] & 1u << pgno % 8))
		return 1;
	j->done[pgno / 8] |= (uint8_t)(1u << pgno % 8);
	return j->take(j, page, (uint64_t)(pgno - 1) * page_size);
}

static int play_segments(struct journal *j)
{
	struct wrep_journal_header h = j->first;
	uint64_t off = 0;

	for (;;) {
		uint64_t end = off + h.sector;
		uint64_t room = end < j->size ? (j->size - end) / (h.page_size + 8) : 0;
		uint64_t records = h.records == UINT32_MAX ? room : h.records;
		int more = 1;

		for (uint64_t i = 0; i < records && more == 1; i++) {
			more = play_record(j, end, h.nonce);
			end += h.page_size + 8;
		}
		if (more < 1)
			return more;
		off = (end + h.sector - 1) / h.sector * h.sector;
		more = off + h.sector > j->size ? 0 : read_header(&j->input, off, &h);
		if (more < 1 || h.page_size != j->first.page_size)
			return more < 0 ? more : 0;
	}
}

/* 1; 0: it is not hot; -errno. */
static int open_journal(struct journal *j)
{
	const int64_t size = wrep_input_size(&j->input);

	j->size = (uint64_t)size;
	return size < 0 ? (int)size : read_header(&j->input, 0, &j->first);
}

/* 1, 0 or -errno. */
static int names_super(const struct journal *j)
{
	uint8_t last[WREP_SUPER_PATH_MAX + WREP_SUPER_TAIL_BYTES];
	const size_t len = j->size < sizeof last ? (size_t)j->size : sizeof last;
	const int rc = wrep_input_read_exact(&j->input, last, len, j->size - len);

	return rc ? rc : wrep_journal_ends_with_super(last, len);
}

static int play(struct journal *j)
{
	int rc;

	j->record = malloc(j->first.page_size + 8);
	j->done = calloc(1, j->first.page_count / 8 + 1);
	rc = j->record && j->done ? play_segments(j) : -ENOMEM;
	free(j->record);
	free(j->done);
	return rc;
}

static int play_journal(const struct wrep_input *s, struct wrep_overlay *o, int base_fd)
{
	struct journal j = {.input = *s, .base_fd = base_fd, .overlay = o, .take = write_page};
	uint32_t size;
	int rc = open_journal(&j);

	if (rc <= 0)
		return rc;
	rc = names_super(&j);
	if (rc)
		return rc < 0 ? rc : -EXDEV;
	size = page_size_of(o, base_fd);
	if (wrep_page_size_valid(size) && size != j.first.page_size)
		return -EBADMSG;
	rc = wrep_overlay_truncate(o, (uint64_t)j.first.page_count * j.first.page_size);
	return rc ? rc : play(&j);
}

int wrep_playback_journal(int journal_fd, struct wrep_overlay *o, int base_fd)
{
	return play_journal(&(struct wrep_input){.fd = journal_fd}, o, base_fd);
}

bool wrep_playback_journal_is_done(int journal_fd, struct wrep_overlay *o, int base_fd)
{
	struct journal j = {.input.fd = journal_fd, .base_fd = base_fd, .overlay = o};

	if (open_journal(&j) <= 0)
		return false;
	j.take = compare_page;
	return j.first.page_count ? play(&j) == 0 : !wrep_overlay_size(o);
}

/* ---- both ---------------------------------------------------------------------------------------- */

int wrep_playback_holds(const struct wrep_input *side, bool is_wal)
{
	struct wal w = {.input = *side, .needs_one_commit = true};
	struct wrep_journal_header h;

	return is_wal ? open_wal(&w) : read_header(side, 0, &h);
}

int wrep_playback_sides(const struct wrep_input *journal, const struct wrep_input *wal,
			struct wrep_overlay *o, int base_fd)
{
	struct wal w = {.input = *wal};
	int rc = journal->fd < 0 ? 0 : play_journal(journal, o, base_fd);

	if (rc || wal->fd < 0 || !wrep_overlay_size(o))
		return rc;
	rc = open_wal(&w);
	if (rc <= 0)
		return rc;
	rc = journal->fd < 0 ? is_foreign(&w, o, base_fd) : 0;
	if (rc)
		return rc < 0 ? rc : -EBADMSG;
	return play_wal(&w, o, base_fd);
}
