/* The images of a large transaction, in a temporary file: what the applier keeps of its PAGES entries until
 * the COMMIT comes.
 *
 * The images are read back from the file, a lot at a time, while they are applied: image i is at i * page_size.
 * Those that stay in the Raft log leave holes. Which of them count, struct wrep_parts says.
 *
 * The file needs no format and no checksum: it has no name, so it does not outlive the process, and
 * after a crash everything in it is read from the Raft log again.
 */
#include "db/spool.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "array.h"
#include "base/io.h"
#include "db/db.h"
#include "record/entry.h"
#include "spare_inodes.h"
#include "sqlite/conn.h"
#include "state/parts.h"

struct wrep_spool *wrep_spool_new(struct wrep_parts *parts)
{
	struct wrep_spool *s = calloc(1, sizeof *s);

	assert(!parts->data);
	if (!s)
		return NULL;
	atomic_init(&s->refs, 1);
	s->origin = parts->origin;
	s->sequence = parts->sequence;
	s->first_index = parts->first_index;
	s->fd = -1;
	s->last_logged_pgno = 1;
	parts->data = s;
	return s;
}

void wrep_spool_borrow(struct wrep_spool *s, int fd)
{
	assert(s->fd < 0 && !s->stored);
	s->is_lent = fd >= 0;
	s->fd = s->is_lent ? fd : -1;
}

struct wrep_spool *wrep_spool_of(const struct wrep_parts *parts)
{
	return parts ? parts->data : NULL;
}

struct wrep_spool *wrep_spool_take(struct wrep_parts *parts)
{
	struct wrep_spool *s = wrep_spool_of(parts);

	assert(!s || !s->parts);
	if (s)
		s->parts = parts;
	else
		wrep_parts_free(parts); /* there was no memory for it, and the node stops */
	return s;
}

struct wrep_spool *wrep_spool_ref(struct wrep_spool *s)
{
	const unsigned before = atomic_fetch_add_explicit(&s->refs, 1, memory_order_relaxed);

	assert(before);
	return s;
}

void wrep_spool_unref(struct wrep_spool *s)
{
	if (!s || atomic_fetch_sub(&s->refs, 1) != 1)
		return;
	if (s->fd >= 0)
		close(s->fd);
	wrep_parts_free(s->parts);
	free(s->buffer);
	free(s->runs);
	rlog_buf_unref(s->loaded);
	free(s);
}

bool wrep_spool_is_of(const struct wrep_spool *s, uint64_t origin, uint64_t sequence)
{
	return s && s->origin == origin && s->sequence == sequence;
}

uint64_t wrep_parts_first_index(const struct wrep_db *db)
{
	/* Those that are committed came before the one that is open. */
	if (db->local.unapplied)
		return db->local.unapplied->first_index;
	return db->state.parts ? db->state.parts->first_index : 0;
}

void wrep_spool_queued(struct wrep_db *db, struct wrep_spool *s)
{
	struct wrep_spool **last = &db->local.unapplied;

	if (!s)
		return;
	assert(s->parts && !s->next); /* it is decided, and in no list */
	for (; *last; last = &(*last)->next)
		assert((*last)->first_index < s->first_index);
	*last = wrep_spool_ref(s);
}

void wrep_spool_applied(struct wrep_db *db, struct wrep_spool *s)
{
	if (!s)
		return;
	assert(db->local.unapplied == s);
	db->local.unapplied = s->next;
	wrep_spool_unref(s); /* the work has another reference: nothing is closed here */
}

/* Writes the first `count` images of `e`. */
static int write_images(struct wrep_spool *s, int dir_fd, const struct wrep_entry *e,
			uint32_t count)
{
	const size_t bytes = (size_t)count * e->page_size;
	const int rc = wrep_ask_room(dir_fd, bytes);

	if (rc)
		return rc;
	if (s->fd < 0) {
		s->fd = rlog_open_own(dir_fd, ".", O_TMPFILE | O_RDWR | O_CLOEXEC);
		if (s->fd < 0)
			return -errno;
	}
	return rlog_write_all(s->fd, e->images, bytes, (uint64_t)s->stored * e->page_size);
}

int wrep_spool_store(struct wrep_spool *s, int dir_fd, const struct wrep_entry *e)
{
	int rc = 0;

	/* The COMMIT's images are written all the same, which fills the last page. */
	if (s->is_lent && e->type == WREP_ENTRY_PAGES)
		assert(wrep_entry_pgno(e, 0) == s->stored + 1);
	else
		rc = write_images(s, dir_fd, e, e->image_count);
	if (rc == 0)
		s->stored += e->image_count;
	return rc;
}

int wrep_spool_store_part(struct wrep_spool *s, int dir_fd, const struct wrep_entry *e,
			  struct rlog *log, const struct rlog_location *at)
{
	uint32_t written = 0;
	int rc;

	assert(e->type == WREP_ENTRY_PAGES);
	while (written < e->image_count && wrep_entry_pgno(e, written) <= s->last_logged_pgno)
		written++;
	/* For a few images, reading the entry again costs more than it saves. */
	if (s->is_lent || written > e->image_count / 2 ||
	    rlog_array_reserve(&s->runs, &s->run_capacity, s->run_count + 1, sizeof *s->runs))
		return wrep_spool_store(s, dir_fd, e);
	rc = write_images(s, dir_fd, e, written);
	if (rc)
		return rc;
	s->log = log;
	s->runs[s->run_count++] =
		(struct wrep_logged_run){*at, s->stored + written, e->image_count - written};
	s->last_logged_pgno = wrep_entry_pgno(e, e->image_count - 1);
	s->stored += e->image_count;
	return 0;
}

static uint32_t slot_of(const struct wrep_spool *s, uint32_t i)
{
	uint32_t slot = s->parts->slots ? s->parts->slots[i] : i;

	assert(slot < s->stored);
	return slot;
}

/* How many images from `first` on, at most `count`, lie one behind the other in the file. */
static uint32_t slot_run(const struct wrep_spool *s, uint32_t first, uint32_t count)
{
	uint32_t run = 1;

	while (run < count && slot_of(s, first + run) == slot_of(s, first) + run)
		run++;
	return run;
}

/* The first run that ends behind `slot`, or s->run_count. */
static size_t find_run(const struct wrep_spool *s, uint32_t slot)
{
	size_t low = 0, high = s->run_count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;

		if (s->runs[middle].first_slot + s->runs[middle].count <= slot)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

static int load_run(struct wrep_spool *s, size_t run)
{
	struct rlog_buf *buf;
	struct wrep_entry e;
	int rc;

	if (s->loaded && s->loaded_run == run)
		return 0;
	rc = rlog_read_at(s->log, &s->runs[run].at, &buf);
	if (rc) /* -ENOENT would be taken for the loss of the database file */
		return rc == -ENOENT ? -EIO : rc;
	rc = wrep_entry_decode(buf, &e);
	assert(!rc && wrep_spool_is_of(s, e.origin, e.sequence));
	rlog_buf_unref(s->loaded);
	s->loaded = buf;
	s->loaded_run = run;
	s->loaded_images = e.images + (size_t)(e.image_count - s->runs[run].count) * e.page_size;
	return 0;
}

/* Reads images from `slot` on, and lowers `*count` to as many as are in one piece. */
static int read_slots(struct wrep_spool *s, uint32_t slot, uint32_t *count, uint8_t *to)
{
	const size_t page_size = s->parts->page_size, run = find_run(s, slot);
	const uint32_t first = run < s->run_count ? s->runs[run].first_slot : s->stored;
	const uint32_t end = slot < first ? first : first + s->runs[run].count;
	int rc;

	if (*count > end - slot)
		*count = end - slot;
	if (slot < first)
		return rlog_read_exact(s->fd, to, *count * page_size, (uint64_t)slot * page_size);
	rc = load_run(s, run);
	if (!rc)
		memcpy(to, s->loaded_images + (slot - first) * page_size, *count * page_size);
	return rc;
}

int wrep_spool_fetch(void *ctx, uint32_t first, uint32_t count, uint32_t *pgnos,
		     const void **images)
{
	struct wrep_spool *s = ctx;
	int rc = 0;

	assert(count <= WREP_CONN_FETCH_MAX && first + count <= s->parts->image_count);
	if (!s->buffer)
		s->buffer = malloc((size_t)WREP_CONN_FETCH_MAX * s->parts->page_size);
	if (!s->buffer)
		return -ENOMEM;
	for (uint32_t i = 0, run; i < count && rc == 0; i += run) {
		run = slot_run(s, first + i, count - i);
		rc = read_slots(s, slot_of(s, first + i), &run,
				s->buffer + (size_t)i * s->parts->page_size);
	}
	for (uint32_t i = 0; i < count; i++) {
		pgnos[i] = s->parts->changes[first + i].pgno;
		images[i] = s->buffer + (size_t)i * s->parts->page_size;
	}
	return rc;
}

int wrep_spool_copy(struct wrep_spool *s, int db_fd)
{
	const struct wrep_parts *p = s->parts;
	const void *images[WREP_CONN_FETCH_MAX];
	uint32_t pgnos[WREP_CONN_FETCH_MAX];
	int rc = 0;

	for (uint32_t first = 0, count; first < p->image_count && rc == 0; first += count) {
		count = 1;
		while (count < WREP_CONN_FETCH_MAX && first + count < p->image_count &&
		       p->changes[first + count].pgno == p->changes[first].pgno + count)
			count++;
		rc = wrep_spool_fetch(s, first, count, pgnos, images);
		if (rc == 0)
			rc = rlog_write_all(db_fd, s->buffer, (size_t)count * p->page_size,
					    (uint64_t)(pgnos[0] - 1) * p->page_size);
	}
	return rc;
}

int wrep_spool_move(struct wrep_spool *s, int db_fd)
{
	const struct wrep_parts *p = s->parts;
	const uint64_t bytes = (uint64_t)p->image_count * p->page_size;
	int rc;

	if (s->is_lent || s->run_count || p->slots || bytes <= WREP_SLICE_BYTES ||
	    p->changes[p->image_count - 1].pgno - p->changes[0].pgno != p->image_count - 1)
		return wrep_spool_copy(s, db_fd);
	if (!s->is_moving)
		s->unmoved_bytes = bytes;
	s->is_moving = true;
	if (!s->unmoved_bytes)
		return 0;
	rc = wrep_move_slice(s->fd, db_fd, (uint64_t)(p->changes[0].pgno - 1) * p->page_size,
			     &s->unmoved_bytes);
	return rc || !s->unmoved_bytes ? rc : -EINPROGRESS;
}
