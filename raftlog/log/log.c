/* The Raft log: its entries in memory and in segment files.
 *
 * rlog_log_append() only takes references. rlog_log_write_begin() lays the staged entries out as records in one aligned
 * buffer, after the bytes of the block in which the log ends, and hands that out as one write. rlog_log_write_end()
 * makes them durable entries. Entries are read from memory while they are there, and else from their segment.
 *
 * Nothing on disk is ever changed: dropping entries is a record too, written in front of the
 * entries that replace them. Only the last one that is pending counts, since dropping from a lower
 * index includes the higher ones, and what was staged behind it is dropped in memory. So what is
 * staged is always: at most one truncation, then the entries (placed, last].
 *
 *     first                    durable        placed                   last
 *     +------------------------+--------------+------------------------+
 *     | on disk                | in flight    | staged                 |
 *     +------------------------+--------------+------------------------+
 *                    | cache.first: payloads in memory from here on
 *
 * The formats are in segment.c and meta.c. scan.c decides what a crash has left.
 */
#include "log/log.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <raft.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/random.h>
#include "array.h"
#include "log/index.h"
#include "log/meta.h"
#include "log/scan.h"
#include "log/snapshot.h"

/* A snapshot usually frees two segments, and the next snapshot comes when as many are full. */
#define RLOG_USED_MAX 4

/* A record of this size takes far longer to write than the file system's note that its extent is no longer empty. */
#define RLOG_BULK_BYTES (256u << 10)

struct rlog_log {
	struct rlog_disk *d;
	struct rlog_log_options opt;
	bool failed; /* a write failed: what the disk holds is unknown */

	struct rlog_meta meta;
	int meta_handle;
	uint64_t meta_inode;
	unsigned meta_owed; /* slots that still lack `meta`, because the disk was full */

	struct rlog_snapshot snapshot;
	uint64_t bytes_since; /* of the records after it */
	/* The files, in order; the last one is the tail. */
	struct rlog_log_segment *segments;
	size_t segment_count, segment_room;
	uint64_t kept_seq; /* the segments before it are to be removed */

	struct {
		uint64_t seq; /* the last lost segment, until it is durably compacted; 0: none */
		bool wants_snapshot;
		bool has_reader; /* see rlog_log_rescue() */
	} lost;
	struct {
		/* The tail and the durable write when the last whole check began. */
		uint64_t seq, batch;
	} checked;
	/* The membership entries, newest first. A snapshot needs one even if its segment is lost. */
	struct membership {
		struct membership *next;
		uint64_t index;
		struct rlog_buf *buf;
	} * memberships;

	struct rlog_index index;
	uint64_t durable, placed, delivered, committed;
	uint64_t spread;	/* every answering member has the entries up to here */
	uint64_t truncate_from; /* of the truncation that is staged; 0: none */

	/* Payloads of [first, index.last], at their index modulo the room. */
	struct {
		struct rlog_buf **bufs;
		size_t room, bytes;
		uint64_t first;
	} cache;

	/* The end of the log, including the write in flight. */
	struct {
		uint64_t seq, bytes, offset;
		int handle;
		uint64_t durable_offset;
	} tail;
	uint64_t chain, batch;
	bool replacing;	     /* the next segment restarts the log */
	uint64_t next_index; /* that the next entry has as long as no truncation is written */

	struct {
		/* The block in which the log ends (from offset & ~4095 on), then the write in flight. */
		uint8_t *stage;
		size_t stage_room;
		size_t bytes;	/* 0: none is in flight */
		bool truncates; /* a truncation is part of it */
		bool again;	/* it found the disk full, and has to be repeated */
		uint64_t base, last;
	} write;

	/* A window of a segment, for reading. */
	struct {
		uint64_t seq, offset;
		int handle; /* -1: the tail's */
		uint8_t *bytes;
		size_t len, room;
	} window;

	uint64_t bulk_bytes; /* of the large records in the tail */
	bool is_bulk;	     /* they filled half of the segment before, or one began the tail */

	struct {
		enum { SPARE_NONE, SPARE_MAKING, SPARE_READY, SPARE_FAILED } state;
		struct rlog_log_spare next;
		int error;	/* of the last attempt, or 0 */
		bool again;	/* FAILED: another attempt may be made */
		bool is_short;	/* FAILED: the disk reported too little space */
		uint64_t count; /* numbers their files */
		/* Files that were segments, to be used again. */
		struct rlog_log_spare used[RLOG_USED_MAX];
		unsigned used_count;
		/* The numbers of the old segments that the maker of spares is to remove. */
		uint64_t surplus_first, surplus_end;
		bool has_maker, removes_surplus; /* there is one; it is removing one now */
	} spares;
};

/* Does `err` mean a full disk? That is the only failure that may pass by itself. */
static bool is_no_space(int err)
{
	return err == -ENOSPC || err == -EDQUOT;
}

/* Asserts the order of the log's indexes, as the diagram at the top shows it. */
static void assert_order(const struct rlog_log *l)
{
	assert(l->index.first - 1 <= l->durable && l->durable <= l->placed);
	assert(l->placed <= l->index.last);
	assert(l->index.first <= l->cache.first && l->cache.first <= l->durable + 1);
	assert(l->truncate_from == 0 || l->truncate_from == l->placed + 1);
}

__attribute__((format(printf, 3, 4))) static void log_line(const struct rlog_log *l, char level,
							   const char *format, ...)
{
	char line[512];
	va_list args;

	if (!l->opt.log)
		return;
	va_start(args, format);
	vsnprintf(line, sizeof(line), format, args);
	va_end(args);
	l->opt.log(l->opt.ctx, level, line);
}

/* ---- payloads in memory ---- */

/* The bytes of memory that a cached payload takes. */
static size_t cache_cost(const struct rlog_buf *buf)
{
	return sizeof(*buf) + buf->len;
}

/* Makes room in the cache for `count` more payloads. Returns 0 or -ENOMEM. */
static int cache_reserve(struct rlog_log *l, size_t count)
{
	size_t need = (size_t)(l->index.last + 1 - l->cache.first) + count, room = l->cache.room;
	struct rlog_buf **bigger;

	if (need <= room)
		return 0;
	for (room = room ? room : 64; room < need;)
		room *= 2;
	assert(l->cache.room > 0 || l->cache.first > l->index.last);
	bigger = malloc(room * sizeof(struct rlog_buf *));
	if (!bigger)
		return -ENOMEM;
	for (uint64_t i = l->cache.first; i <= l->index.last; i++)
		bigger[i % room] = l->cache.bufs[i % l->cache.room];
	free(l->cache.bufs);
	l->cache.bufs = bigger;
	l->cache.room = room;
	return 0;
}

/* The cache's slot for the payload of entry `index`, which must be in memory. */
static struct rlog_buf **cache_at(struct rlog_log *l, uint64_t index)
{
	assert(index >= l->cache.first && index <= l->index.last);
	return &l->cache.bufs[index % l->cache.room];
}

static void cache_drop(struct rlog_log *l, uint64_t index)
{
	struct rlog_buf **at = cache_at(l, index);

	assert(l->cache.bytes >= cache_cost(*at));
	l->cache.bytes -= cache_cost(*at);
	rlog_buf_unref(*at);
	*at = NULL;
}

/* of the entries that every answering member has */
#define SPREAD_BYTES (64u << 10)

/* How many bytes may stay in memory when `index` is the next to leave. Entries that no member lacks leave soon, and
 * their memory serves the next ones. Keeping them would cost every commit page faults until the cache is full, some 10
 * us each in a virtual machine. */
static size_t kept_from(const struct rlog_log *l, uint64_t index)
{
	const size_t most = l->opt.cache_bytes;

	if (l->lost.has_reader)
		return most;
	return index > l->spread || most < SPREAD_BYTES ? most : SPREAD_BYTES;
}

/* Drops payloads that are durable and delivered from the cache, oldest first, until it is within kept_from(). */
static void cache_trim(struct rlog_log *l)
{
	uint64_t limit = l->delivered < l->durable ? l->delivered : l->durable;

	for (; l->cache.first <= limit && l->cache.bytes > kept_from(l, l->cache.first);
	     l->cache.first++)
		cache_drop(l, l->cache.first);
}

/* Frees the memberships outside [first, last]. */
static void memberships_trim(struct rlog_log *l, uint64_t first, uint64_t last)
{
	for (struct membership **at = &l->memberships, *m; (m = *at);) {
		if (m->index >= first && m->index <= last) {
			at = &m->next;
			continue;
		}
		*at = m->next;
		rlog_buf_unref(m->buf);
		free(m);
	}
}

/* Keeps a copy of the last entry, which is a membership. Without memory, only its segment has it. */
static void memberships_add(struct rlog_log *l, const void *payload, size_t len)
{
	struct membership *m = malloc(sizeof(*m));
	struct rlog_buf *buf = m ? rlog_buf_new(len) : NULL;

	memberships_trim(l, l->index.first, l->index.last - 1);
	if (!buf) {
		free(m);
		return;
	}
	memcpy(buf->data, payload, len);
	*m = (struct membership){l->memberships, l->index.last, buf};
	l->memberships = m;
}

/* ---- segments ---- */

/* New segments: made of zeros under a temporary name, ahead of time when the owner has a thread for
 * it, given a header when they are taken into use, and only then their name. A crash on the way
 * leaves a file that the next opening removes.
 *
 * A segment that is no longer needed is better than a new file. It gets a temporary name too, and keeps its content:
 * scan.c explains why none of that can be taken for the log. So a busy log writes each byte once, and neither allocates
 * nor frees blocks, which can take several ms with `discard`. The old name must be gone for good before the file gets
 * its new header. Otherwise a crash could bring back a segment with another one's number.
 *
 * A large transaction leaves more old segments than can be used again. They get temporary names as well, and the maker
 * of spares removes them one by one: freeing their blocks takes milliseconds each, which commits must not wait for.
 */

/* Left for barriers and membership changes: a node with a full disk can be started, and lead, often. */
#define ROOM_RESERVE (64u << 10)

/* Large enough for any record that walrepl submits. */
#define SHORT_SEGMENT (2u << 20)

/* Left for the databases and their snapshot, after which compaction frees space. */
#define LEFT_BYTES (4u << 20)

static bool has_space(struct rlog_disk *d, uint64_t bytes)
{
	return d->space == NULL || d->space(d) >= bytes + LEFT_BYTES;
}

/* Writes zeros from offset `from` to `to`. They are durable on return. */
static int write_zeros(struct rlog_disk *d, int handle, uint64_t from, uint64_t to)
{
	static _Alignas(RLOG_BLOCK) uint8_t zeros[64u << 10];
	struct iovec iov[16];
	int64_t rv;

	for (; from < to; from += (uint64_t)rv) {
		uint64_t left = to - from;
		int count = 0;

		for (; count < 16 && left > 0; count++) {
			size_t len = left < sizeof(zeros) ? (size_t)left : sizeof(zeros);

			iov[count] = (struct iovec){zeros, len};
			left -= len;
		}
		rv = d->pwritev(d, handle, iov, count, from);
		if (rv < 0)
			return (int)rv;
	}
	return 0;
}

/* Gives a new segment file its size: by writing zeros, or by allocation for a bulk segment. The first write to an allocated
 * extent also writes the file system's journal, so small commits need the zeros. A large transaction outruns the reuse of
 * segments, and would write every byte twice. */
static int fill(struct rlog_disk *d, int handle, const struct rlog_log_spare *s)
{
	const int err = s->is_bulk && d->allocate ? d->allocate(d, handle, s->bytes) : -EOPNOTSUPP;

	if (err != -EOPNOTSUPP)
		return err;
	return s->ahead && d->write_zeros != NULL ? d->write_zeros(d, handle, s->bytes)
						  : write_zeros(d, handle, 0, s->bytes);
}

int rlog_log_spare_make(struct rlog_disk *d, const struct rlog_log_spare *s)
{
	int handle, err, close_err;

	if (s->is_surplus) {
		d->unlink(d, s->name); /* or the next opening does it */
		return 0;
	}
	if (s->used) {
		err = d->sync_dir(d); /* its former name is gone */
		if (err < 0)
			d->unlink(d, s->name);
		return err;
	}
	/* Too little for a segment may be enough for other files. */
	if (!has_space(d, s->bytes))
		return -ENOSPC;
	handle = d->open(d, s->name, true);
	if (handle == -EEXIST) {
		/* Left by an earlier process that could not remove it; nobody else has this
		 * name. */
		err = d->unlink(d, s->name);
		handle = err < 0 ? err : d->open(d, s->name, true);
	}
	if (handle < 0)
		return handle;
	err = fill(d, handle, s);
	close_err = d->close(d, handle);
	if (err == 0)
		err = close_err;
	if (err < 0)
		d->unlink(d, s->name);
	return err;
}

static void spare_name(struct rlog_log *l, char name[32])
{
	snprintf(name, 32, "spare-%08" PRIu64 ".tmp", l->spares.count++ % 100000000);
}

static void surplus_name(char name[32], uint64_t number)
{
	snprintf(name, 32, "spare-old-%08" PRIu64 ".tmp", number % 100000000);
}

/* Returns the size of the next segment. It is smaller than usual on a full disk, because earlier segments can be
 * compacted only once a later one exists. */
static uint64_t next_bytes(const struct rlog_log *l)
{
	uint64_t bytes = l->opt.segment_bytes;

	while (l->spares.used_count == 0 && bytes / 2 >= SHORT_SEGMENT && !has_space(l->d, bytes))
		bytes = bytes / 2 / RLOG_BLOCK * RLOG_BLOCK;
	return bytes;
}

/* Chooses the file for the next segment: the old segment that was kept last, if it has that size, or else a new name. */
static void spare_fill(struct rlog_log *l, struct rlog_log_spare *s, uint64_t bytes)
{
	assert(bytes % RLOG_BLOCK == 0);
	if (l->spares.used_count > 0 && l->spares.used[l->spares.used_count - 1].bytes == bytes) {
		*s = l->spares.used[--l->spares.used_count];
		return;
	}
	*s = (struct rlog_log_spare){.bytes = bytes, .is_bulk = l->is_bulk};
	spare_name(l, s->name);
}

/* Removes the old segments that wait for rlog_log_spare_make(). */
static void surplus_remove(struct rlog_log *l)
{
	char name[32];

	while (l->spares.surplus_first < l->spares.surplus_end) {
		surplus_name(name, l->spares.surplus_first++);
		l->d->unlink(l->d, name);
	}
}

/* Removes the files of old segments that were kept for reuse, because other files need the space more. */
static void give_used_back(struct rlog_log *l)
{
	while (l->spares.used_count > 0)
		l->d->unlink(l->d, l->spares.used[--l->spares.used_count].name);
	surplus_remove(l);
}

/* Has space been freed since the last attempt? Then a submission must not be refused. An attempt that failed despite
 * free space, as with a quota, is repeated later: see rlog_log_spare_again(). */
static bool has_space_again(const struct rlog_log *l)
{
	return l->spares.state == SPARE_FAILED && l->spares.is_short &&
	       has_space(l->d, next_bytes(l));
}

static bool surplus_begin(struct rlog_log *l, struct rlog_log_spare *s)
{
	if (l->spares.surplus_first == l->spares.surplus_end || l->spares.state == SPARE_MAKING)
		return false;
	*s = (struct rlog_log_spare){.is_surplus = true};
	surplus_name(s->name, l->spares.surplus_first++);
	l->spares.removes_surplus = true;
	return true;
}

bool rlog_log_spare_begin(struct rlog_log *l, struct rlog_log_spare *s)
{
	l->spares.has_maker = true;
	if (l->failed || l->spares.removes_surplus)
		return false;
	if (l->spares.state != SPARE_NONE &&
	    !(l->spares.state == SPARE_FAILED && l->spares.again) && !has_space_again(l))
		return surplus_begin(l, s);
	spare_fill(l, &l->spares.next, next_bytes(l));
	l->spares.next.ahead = true;
	l->spares.state = SPARE_MAKING;
	*s = l->spares.next;
	return true;
}

void rlog_log_spare_end(struct rlog_log *l, int result)
{
	if (l->spares.removes_surplus) {
		l->spares.removes_surplus = false;
		return;
	}
	assert(l->spares.state == SPARE_MAKING);
	/* A failure is not reported until the segment is needed and fails again. */
	l->spares.state = result < 0 ? SPARE_FAILED : SPARE_READY;
	l->spares.error = result;
	l->spares.is_short = is_no_space(result) && !has_space(l->d, next_bytes(l));
	l->spares.again = false;
}

void rlog_log_spare_again(struct rlog_log *l)
{
	l->spares.again = true;
}

size_t rlog_log_record_bytes(size_t payload_bytes)
{
	return rlog_record_bytes(payload_bytes);
}

static uint64_t all_staged_bytes(const struct rlog_log *l)
{
	uint64_t bytes = l->truncate_from ? RLOG_RECORD_HEADER : 0;
	struct rlog_index_entry e;

	for (uint64_t i = l->placed + 1; i <= l->index.last; i++)
		if (rlog_index_get(&l->index, i, &e))
			bytes += rlog_record_bytes(e.len);
	return bytes;
}

void rlog_log_room(struct rlog_log *l, struct rlog_log_room *room)
{
	const uint64_t staged = all_staged_bytes(l) + ROOM_RESERVE;
	uint64_t bytes = l->tail.bytes - l->tail.offset;

	*room = (struct rlog_log_room){.idle = l->placed == l->index.last,
				       .spare = l->spares.state == SPARE_READY};
	/* The end of the tail may be too short for a record. */
	if (l->spares.state == SPARE_READY && l->spares.next.bytes - RLOG_BLOCK > bytes)
		bytes = l->spares.next.bytes - RLOG_BLOCK;
	room->bytes = bytes > staged ? bytes - staged : 0;
	/* As long as nothing failed, what finds no spare has its segment made (next_segment()). */
	if (l->spares.state == SPARE_READY)
		room->beyond = -EAGAIN;
	else if (l->spares.state == SPARE_MAKING &&
		 (is_no_space(l->spares.error) || l->spares.next.bytes < l->opt.segment_bytes))
		room->beyond = -EAGAIN;
	else if (l->spares.state == SPARE_FAILED && is_no_space(l->spares.error))
		room->beyond = has_space_again(l) ? -EAGAIN : -ENOSPC;
}

int rlog_log_spare_now(struct rlog_log *l)
{
	struct rlog_log_spare spare;
	int err;

	if (l->failed)
		return -EIO;
	if (l->spares.state == SPARE_READY)
		return 0;
	assert(l->spares.state != SPARE_MAKING);
	spare_fill(l, &spare, next_bytes(l));
	err = rlog_log_spare_make(l->d, &spare);
	if (err < 0)
		return err;
	l->spares.next = spare;
	l->spares.state = SPARE_READY;
	return 0;
}

/* Write the header into the file `from`, give it its name, return its handle. `*renamed` says
 * whether the name may have changed. -ENOENT: another program has removed or emptied the file. */
static int segment_install(struct rlog_disk *d, const char *from,
			   const struct rlog_segment_header *h, bool *renamed)
{
	char name[RLOG_SEGMENT_NAME_SIZE];
	uint8_t *block = aligned_alloc(RLOG_BLOCK, RLOG_BLOCK);
	struct iovec iov = {block, RLOG_BLOCK};
	int handle, err;
	int64_t rv;

	*renamed = false;
	if (!block)
		return -ENOMEM;
	rlog_segment_header_encode(block, h);
	rlog_segment_name(name, h->seq);
	handle = d->open(d, from, false);
	if (handle < 0) {
		free(block);
		return handle;
	}
	rv = d->size(d, handle);
	if (rv >= 0)
		rv = (uint64_t)rv == h->bytes ? d->pwritev(d, handle, &iov, 1, 0) : -ENOENT;
	free(block);
	if (rv >= 0) {
		err = d->rename(d, from, name);
		*renamed = !is_no_space(err) && err != -ENOENT;
		if (err == 0)
			err = d->sync_dir(d);
		rv = err;
	}
	if (rv < 0) {
		d->close(d, handle);
		return (int)rv;
	}
	return handle;
}

/* Makes room for one more in l->segments. 0 or -ENOMEM. */
static int segments_reserve(struct rlog_log *l)
{
	return rlog_array_reserve(&l->segments, &l->segment_room, l->segment_count + 1,
				  sizeof(*l->segments));
}

/* Appends a segment to l->segments. Returns 0 or -ENOMEM. */
static int note_segment(struct rlog_log *l, uint64_t seq, uint64_t bytes, uint64_t inode)
{
	if (segments_reserve(l) < 0)
		return -ENOMEM;
	l->segments[l->segment_count++] = (struct rlog_log_segment){seq, bytes, inode};
	return 0;
}

/* Plans a segment with room for a record of `record_bytes`. All earlier records must be durable. Returns 0 or -ENOMEM. */
static int segment_plan(struct rlog_log *l, size_t record_bytes, struct rlog_log_next *next)
{
	uint64_t bytes = (2 * RLOG_BLOCK + record_bytes - 1) / RLOG_BLOCK * RLOG_BLOCK, usual;

	assert(l->write.bytes == 0 && l->tail.durable_offset == l->tail.offset);
	if (segments_reserve(l) < 0)
		return -ENOMEM;
	l->is_bulk = record_bytes >= RLOG_BULK_BYTES || 2 * l->bulk_bytes > l->tail.bytes;
	usual = l->spares.state == SPARE_READY ? l->spares.next.bytes : next_bytes(l);
	if (bytes < usual)
		bytes = usual;
	*next = (struct rlog_log_next){.is_spare = l->spares.state == SPARE_READY &&
						   l->spares.next.bytes == bytes};
	if (next->is_spare)
		next->file = l->spares.next;
	else
		spare_fill(l, &next->file, bytes);
	next->header = (struct rlog_segment_header){
		.cluster_id = l->opt.cluster_id,
		.node_id = l->opt.node_id,
		.epoch = l->meta.epoch,
		.seq = l->tail.seq + 1,
		.first_index = l->next_index,
		.batch = l->batch,
		.chain = l->chain,
		.replaced = l->replacing,
		.bytes = bytes,
		.reused = next->file.used,
	};
	return 0;
}

void rlog_log_segment_make(struct rlog_disk *d, struct rlog_log_next *next)
{
	next->handle = next->is_spare ? 0 : rlog_log_spare_make(d, &next->file);
	if (next->handle < 0)
		return;
	next->handle = segment_install(d, next->file.name, &next->header, &next->is_renamed);
	if (next->handle == -ENOENT && !next->is_renamed) {
		next->file.used = next->header.reused = false;
		next->handle = rlog_log_spare_make(d, &next->file);
		if (next->handle == 0)
			next->handle = segment_install(d, next->file.name, &next->header,
						       &next->is_renamed);
	}
	if (next->handle >= 0) {
		next->inode = d->inode(d, next->handle);
		rlog_meta_note_tail(d, next->header.epoch, next->header.seq);
	} else if (!next->is_renamed) {
		d->unlink(d, next->file.name);
	}
}

int rlog_log_segment_end(struct rlog_log *l, const struct rlog_log_next *next)
{
	const struct rlog_segment_header *h = &next->header;

	assert(l->write.bytes == 0 && h->seq == l->tail.seq + 1 && h->chain == l->chain);
	if (next->is_spare || l->spares.state == SPARE_FAILED)
		l->spares.state = SPARE_NONE;
	if (!next->is_renamed && is_no_space(next->handle))
		return -ENOSPC;
	if (!next->is_renamed && next->handle == -ENOMEM)
		return -ENOMEM;
	if (next->handle < 0) {
		l->failed = true;
		log_line(l, 'E', "cannot make a raft log segment segment=%" PRIu64 " error=\"%s\"",
			 h->seq, strerror(-next->handle));
		return -EIO;
	}
	l->d->close(l->d, l->tail.handle);
	l->bulk_bytes = 0;
	l->tail.seq = h->seq;
	l->tail.bytes = h->bytes;
	l->tail.offset = l->tail.durable_offset = RLOG_BLOCK;
	l->tail.handle = next->handle;
	return note_segment(l, h->seq, h->bytes, next->inode); /* the plan has made room */
}

/* Continues in a new segment, and waits for it. Returns as rlog_log_segment_end(). */
static int next_segment(struct rlog_log *l, size_t record_bytes)
{
	struct rlog_log_next next;

	if (segment_plan(l, record_bytes, &next) < 0)
		return -ENOMEM;
	rlog_log_segment_make(l->d, &next);
	return rlog_log_segment_end(l, &next);
}

#define WRITE_BYTES (4u << 20) /* records in one write, unless one alone is larger */
#define STAGE_KEEP (WRITE_BYTES + 2 * RLOG_BLOCK)
#define HUGE_PAGE_BYTES ((size_t)2 << 20)

/* ---- writing ------------------------------------------------------------------------------ */

static bool nothing_staged(const struct rlog_log *l)
{
	return l->truncate_from == 0 && l->placed == l->index.last;
}

static size_t staged_bytes(struct rlog_log *l, uint64_t index)
{
	return rlog_record_bytes((*cache_at(l, index))->len);
}

int rlog_log_append(struct rlog_log *l, const struct rlog_record *records, size_t count)
{
	if (l->failed)
		return -EIO;
	for (size_t i = 0; i < count; i++) {
		assert(records[i].index == l->index.last + 1 + i);
		assert(records[i].type < RLOG_RECORD_TRUNCATE);
		if (records[i].buf->len > RLOG_RECORD_PAYLOAD_MAX)
			return -EFBIG;
	}
	if (rlog_index_reserve(&l->index, count) < 0 || cache_reserve(l, count) < 0)
		return -ENOMEM;
	for (size_t i = 0; i < count; i++) {
		const struct rlog_record *r = &records[i];

		rlog_index_add(&l->index, r->term, r->type, (uint32_t)r->buf->len);
		*cache_at(l, r->index) = rlog_buf_ref(r->buf);
		l->cache.bytes += cache_cost(r->buf);
		l->bytes_since += rlog_record_bytes(r->buf->len);
		if (r->type == RAFT_CHANGE)
			memberships_add(l, r->buf->data, r->buf->len);
	}
	cache_trim(l);
	assert_order(l);
	return 0;
}

int rlog_log_truncate(struct rlog_log *l, uint64_t index)
{
	if (l->failed)
		return -EIO;
	if (index < l->index.first)
		return -EINVAL;
	if (index > l->index.last)
		return 0;
	for (uint64_t i = l->index.last; i >= index && i >= l->cache.first; i--)
		cache_drop(l, i);
	if (l->cache.first > index)
		l->cache.first = index;
	rlog_index_truncate(&l->index, index);
	if (index <= l->placed) {
		assert(l->truncate_from == 0 || index <= l->truncate_from);
		l->truncate_from = index;
		l->placed = index - 1;
	}
	if (l->durable >= index)
		l->durable = index - 1;
	if (l->write.last >= index)
		l->write.last = index - 1;
	assert_order(l);
	return 0;
}

/* How many of the staged entries, after the staged truncation, go into the next write. */
static uint64_t choose_batch(struct rlog_log *l, size_t *bytes)
{
	uint64_t room = l->tail.bytes - l->tail.offset, last = l->placed;

	*bytes = l->truncate_from ? RLOG_RECORD_HEADER : 0;
	while (last < l->index.last) {
		size_t more = staged_bytes(l, last + 1);

		if (*bytes + more > room || (*bytes > 0 && *bytes + more > WRITE_BYTES))
			break;
		*bytes += more;
		last++;
	}
	return last;
}

/* Allocates an aligned buffer for a direct write, from huge pages if it is large; NULL without memory. Such a write hands
 * each run of physical pages to the disk separately, so huge pages make it much faster. */
static uint8_t *stage_alloc(size_t bytes)
{
	const size_t huge_bytes = bytes / HUGE_PAGE_BYTES * HUGE_PAGE_BYTES;
	const size_t unit = huge_bytes ? HUGE_PAGE_BYTES : RLOG_BLOCK;
	uint8_t *stage = aligned_alloc(unit, (bytes + unit - 1) / unit * unit);

	if (stage && huge_bytes)
		(void)madvise(stage, huge_bytes, MADV_HUGEPAGE); /* small pages work too */
	return stage;
}

/* Reserves memory to stage `need` bytes. Returns 0 or -ENOMEM. */
static int stage_reserve(struct rlog_log *l, size_t need)
{
	size_t room = l->write.stage_room;
	uint8_t *bigger;

	if (need <= room)
		return 0;
	/* Grow in steps up to what most writes need, and to the exact size beyond it. */
	for (room = room ? room : 16 * RLOG_BLOCK; room < need && room < STAGE_KEEP;)
		room *= 2;
	if (room > STAGE_KEEP)
		room = STAGE_KEEP;
	if (room < need)
		room = need;
	bigger = stage_alloc(room);
	if (!bigger)
		return -ENOMEM;
	if (l->write.stage)
		memcpy(bigger, l->write.stage, RLOG_BLOCK);
	free(l->write.stage);
	l->write.stage = bigger;
	l->write.stage_room = room;
	return 0;
}

static void stage_record(struct rlog_log *l, struct rlog_record_header *r, const void *payload)
{
	assert(l->tail.offset - l->write.base + rlog_record_bytes(r->len) <= l->write.stage_room);
	r->epoch = l->meta.epoch;
	r->batch = l->batch;
	r->chain = l->chain;
	rlog_record_encode(l->write.stage + (l->tail.offset - l->write.base), r, payload);
	l->chain = r->checksum;
	l->tail.offset += rlog_record_bytes(r->len);
}

static void stage_entry(struct rlog_log *l, uint64_t index, bool last)
{
	struct rlog_buf *buf = *cache_at(l, index);
	struct rlog_index_entry e;
	struct rlog_record_header r;

	rlog_index_get(&l->index, index, &e);
	assert(e.seq == 0 && e.len == buf->len);
	r = (struct rlog_record_header){
		.type = e.type,
		.last = last,
		.index = index,
		.term = e.term,
		.len = e.len,
	};
	if (l->committed >= index)
		r.commit_lag = 1;
	else if (l->committed > 0 && index - l->committed <= UINT32_MAX)
		r.commit_lag = (uint32_t)(index - l->committed);
	rlog_index_place(&l->index, index, l->tail.seq, l->tail.offset);
	stage_record(l, &r, buf->data);
	if (e.len >= RLOG_BULK_BYTES)
		l->bulk_bytes += e.len;
	l->next_index = index + 1;
}

static int renew_meta(struct rlog_log *l);

/* Writes `meta` into the slots that lack it. A failed attempt has touched only the slot that does not count. */
static int store_owed_meta(struct rlog_log *l)
{
	int err = 0;

	while (l->meta_owed > 0 && err == 0) {
		l->meta.durable_batch = l->batch - (l->write.bytes > 0);
		err = rlog_meta_store(l->d, l->meta_handle, &l->meta);
		l->meta_owed -= err == 0;
		/* The copy lacks this vote. A failure leaves no file, so the next check tries again. */
		if (err == 0 && l->d->is_supplanted(l->d, l->meta_handle, RLOG_META_NAME))
			renew_meta(l);
	}
	if (is_no_space(err))
		return -ENOSPC;
	if (err < 0 && err != -ENOMEM) {
		/* Which of the two is on disk is unknown; only opening again can tell. */
		log_line(l, 'E', "cannot write the raft term file=" RLOG_META_NAME " error=\"%s\"",
			 strerror(-err));
		l->failed = true;
	}
	return err;
}

static int hand_out(const struct rlog_log *l, struct rlog_log_write *w)
{
	assert(l->write.base % RLOG_BLOCK == 0 && l->write.bytes % RLOG_BLOCK == 0);
	assert(l->meta_owed == 0);
	*w = (struct rlog_log_write){
		.handle = l->tail.handle,
		.offset = l->write.base,
		.iov_count = 1,
		.iov = {{l->write.stage, l->write.bytes}},
		.bytes = l->write.bytes,
	};
	return 1;
}

static void remove_before(struct rlog_log *l, uint64_t seq);

/* Begins the segment that restarts the log, if that is due. Returns as next_segment(). */
static int store_owed_restart(struct rlog_log *l)
{
	int err;

	if (!l->replacing)
		return 0;
	err = next_segment(l, 0);
	if (err < 0)
		return err;
	l->replacing = false;
	remove_before(l, l->tail.seq);
	log_line(l, 'I', "the Raft log restarts after a snapshot index=%" PRIu64, l->next_index);
	return 0;
}

/* The size of the first staged record if the tail has no room for it, or is lost; else 0. */
static size_t overflowing_bytes(struct rlog_log *l)
{
	const size_t bytes = l->truncate_from ? RLOG_RECORD_HEADER : staged_bytes(l, l->placed + 1);

	return bytes > l->tail.bytes - l->tail.offset || l->lost.seq == l->tail.seq ? bytes : 0;
}

bool rlog_log_segment_begin(struct rlog_log *l, struct rlog_log_next *next)
{
	if (l->failed || rlog_log_is_stalled(l))
		return false;
	if (nothing_staged(l))
		return l->lost.seq == l->tail.seq && segment_plan(l, 0, next) == 0;
	return overflowing_bytes(l) > 0 && segment_plan(l, overflowing_bytes(l), next) == 0;
}

static void note_loss(struct rlog_log *l, uint64_t seq, uint64_t offset);

int rlog_log_write_begin(struct rlog_log *l, struct rlog_log_write *w)
{
	char name[RLOG_SEGMENT_NAME_SIZE];
	size_t bytes, total;
	uint64_t last;
	int err;

	assert(l->write.bytes == 0 || l->write.again);
	/* No entry may reach the disk before its term and its format level. */
	err = l->failed ? -EIO : store_owed_meta(l);
	if (err == 0)
		err = store_owed_restart(l);
	if (err < 0)
		return err;
	if (l->write.again)
		return hand_out(l, w);
	if (nothing_staged(l))
		return 0;
	/* A log would open with a copy of its tail, and lack this write. Without any tail, it does not open. */
	rlog_segment_name(name, l->tail.seq);
	if (l->d->is_supplanted(l->d, l->tail.handle, name))
		note_loss(l, l->tail.seq, 0);
	bytes = overflowing_bytes(l);
	if (bytes > 0) {
		err = next_segment(l, bytes);
		if (err < 0)
			return err;
	}
	last = choose_batch(l, &bytes);
	l->write.base = l->tail.offset / RLOG_BLOCK * RLOG_BLOCK;
	total = (size_t)(l->tail.offset - l->write.base) + bytes;
	total = (total + RLOG_BLOCK - 1) / RLOG_BLOCK * RLOG_BLOCK;
	if (stage_reserve(l, total) < 0 || rlog_index_reserve(&l->index, 0) < 0)
		return -ENOMEM;

	/* From here on nothing fails. */
	assert(last > l->placed || l->truncate_from != 0);
	l->batch++;
	l->write.truncates = l->truncate_from != 0;
	if (l->truncate_from) {
		struct rlog_record_header r = {
			.type = RLOG_RECORD_TRUNCATE,
			.last = last == l->placed,
			.index = l->truncate_from,
		};

		stage_record(l, &r, NULL);
		l->next_index = l->truncate_from;
		l->truncate_from = 0;
	}
	while (l->placed < last) {
		l->placed++;
		stage_entry(l, l->placed, l->placed == last);
	}
	bytes = (size_t)(l->tail.offset - l->write.base);
	memset(l->write.stage + bytes, 0, total - bytes);
	l->write.last = last;
	l->write.bytes = total;
	return hand_out(l, w);
}

void rlog_log_write_end(struct rlog_log *l, int64_t result)
{
	uint64_t base = l->tail.offset / RLOG_BLOCK * RLOG_BLOCK;
	char name[RLOG_SEGMENT_NAME_SIZE];

	assert(l->write.bytes > 0);
	/* Any part of it may be on the disk, as of a write that a crash has torn (scan.c). */
	l->write.again = result < 0 && is_no_space((int)result);
	if (l->write.again)
		return;
	if (result != (int64_t)l->write.bytes) {
		rlog_segment_name(name, l->tail.seq);
		log_line(l, 'E',
			 "raft log write failed file=%s offset=%" PRIu64 " bytes=%zu error=\"%s\"",
			 name, l->write.base, l->write.bytes,
			 result < 0 ? strerror((int)-result) : "short write");
		l->failed = true;
		l->write.bytes = 0;
		return;
	}
	memmove(l->write.stage, l->write.stage + (base - l->write.base),
		(size_t)(l->tail.offset - base));
	l->write.bytes = 0;
	l->durable = l->write.last;
	l->tail.durable_offset = l->tail.offset;
	if (l->write.stage_room > STAGE_KEEP) {
		/* One large entry does not keep its size in memory for ever. */
		uint8_t *small = aligned_alloc(RLOG_BLOCK, RLOG_BLOCK);

		if (small) {
			memcpy(small, l->write.stage, RLOG_BLOCK);
			free(l->write.stage);
			l->write.stage = small;
			l->write.stage_room = RLOG_BLOCK;
		}
	}
	cache_trim(l);
	assert_order(l);
}

bool rlog_log_is_stalled(const struct rlog_log *l)
{
	return l->write.again || l->meta_owed > 0 || l->replacing;
}

/* ---- what there is ------------------------------------------------------------------------- */

int rlog_log_describe(const struct rlog_log *l, uint64_t index, uint64_t *term, uint8_t *type,
		      size_t *len)
{
	struct rlog_index_entry e;

	if (!rlog_index_get(&l->index, index, &e))
		return -ENOENT;
	*term = e.term;
	*type = e.type;
	*len = e.len;
	return 0;
}

void rlog_log_delivered(struct rlog_log *l, uint64_t index)
{
	if (index > l->delivered)
		l->delivered = index;
	cache_trim(l);
}

void rlog_log_spread(struct rlog_log *l, uint64_t index)
{
	l->spread = index;
	cache_trim(l);
}

uint64_t rlog_log_first(const struct rlog_log *l)
{
	return l->index.first;
}

uint64_t rlog_log_last(const struct rlog_log *l)
{
	return l->index.last;
}

uint64_t rlog_log_durable(const struct rlog_log *l)
{
	return l->durable;
}

/* ---- term and vote ------------------------------------------------------------------------ */

void rlog_log_meta(const struct rlog_log *l, uint64_t *term, uint64_t *voted_for)
{
	*term = l->meta.term;
	*voted_for = l->meta.voted_for;
}

bool rlog_log_owes_meta(const struct rlog_log *l)
{
	return l->meta_owed > 0;
}

/* Makes `next` the log's term and vote, and writes it to that number of slots. */
static int store_meta(struct rlog_log *l, const struct rlog_meta *next, unsigned slots)
{
	if (l->failed)
		return -EIO;
	l->meta = *next;
	if (l->meta_owed < slots)
		l->meta_owed = slots;
	return store_owed_meta(l);
}

int rlog_log_set_meta(struct rlog_log *l, uint64_t term, uint64_t voted_for)
{
	struct rlog_meta next = l->meta;

	next.term = term;
	next.voted_for = voted_for;
	return store_meta(l, &next, 1);
}

void rlog_log_note_committed(struct rlog_log *l, uint64_t index)
{
	if (index > l->committed)
		l->committed = index;
}

uint64_t rlog_log_committed(const struct rlog_log *l)
{
	/* A release that ignores the commit index may have dropped those entries since. */
	return l->committed <= rlog_log_last(l) ? l->committed : 0;
}

bool rlog_log_is_contradicted(const struct rlog_log *l)
{
	return l->meta.is_contradicted;
}

int rlog_log_set_contradicted(struct rlog_log *l, bool is_contradicted)
{
	struct rlog_meta next = l->meta;

	next.is_contradicted = is_contradicted;
	return store_meta(l, &next, 1);
}

unsigned rlog_log_format(const struct rlog_log *l)
{
	return l->meta.format;
}

int rlog_log_raise_format(struct rlog_log *l, unsigned level)
{
	struct rlog_meta next = l->meta;

	if (level <= rlog_log_format(l))
		return 0;
	next.format = level;
	/* Both slots: if the medium damages one, the other must not say less. */
	return store_meta(l, &next, 2);
}

/* ---- reading ---- */

/* Reading entries back, from memory or through a window of a segment. */

#define READ_BYTES (256u << 10) /* read ahead from a segment */
#define READ_KEEP (1u << 20)

/* Make the window hold [offset, offset + bytes) of segment `seq`. */
static int window_load(struct rlog_log *l, uint64_t seq, uint64_t offset, size_t bytes)
{
	uint64_t base = offset / RLOG_BLOCK * RLOG_BLOCK;
	size_t need = (size_t)(offset - base) + bytes;
	char name[RLOG_SEGMENT_NAME_SIZE];
	int handle = l->tail.handle;
	int64_t got;

	need = (need + RLOG_BLOCK - 1) / RLOG_BLOCK * RLOG_BLOCK;
	if (need < READ_BYTES)
		need = READ_BYTES;
	if (need > l->window.room || l->window.room > READ_KEEP) {
		free(l->window.bytes);
		l->window.room = 0;
		l->window.bytes = aligned_alloc(RLOG_BLOCK, need);
		if (!l->window.bytes) {
			l->window.len = 0;
			return -ENOMEM;
		}
		l->window.room = need;
	}
	l->window.len = 0;
	if (l->window.handle >= 0 && (seq == l->tail.seq || seq != l->window.seq)) {
		l->d->close(l->d, l->window.handle);
		l->window.handle = -1;
	}
	l->window.seq = seq;
	if (seq != l->tail.seq && l->window.handle < 0) {
		rlog_segment_name(name, seq);
		l->window.handle = l->d->open(l->d, name, false);
		if (l->window.handle < 0)
			return l->window.handle;
	}
	if (seq != l->tail.seq)
		handle = l->window.handle;
	got = l->d->pread(l->d, handle, l->window.bytes, need, base);
	if (got < 0)
		return (int)got;
	/* Behind the end of what is durable, bytes still change: they are not to be kept. */
	if (seq == l->tail.seq && base + (uint64_t)got > l->tail.durable_offset)
		got = (int64_t)(l->tail.durable_offset - base);
	l->window.offset = base;
	l->window.len = (size_t)got;
	return 0;
}

static bool window_has(const struct rlog_log *l, uint64_t seq, uint64_t offset, size_t bytes)
{
	return l->window.seq == seq && offset >= l->window.offset &&
	       offset + bytes <= l->window.offset + l->window.len;
}

/* Notes that segment `seq` is lost, from byte `offset` on. "Lost files" below explains what follows. */
static void note_loss(struct rlog_log *l, uint64_t seq, uint64_t offset)
{
	char name[RLOG_SEGMENT_NAME_SIZE];

	if (seq <= l->lost.seq)
		return;
	l->lost.seq = seq;
	l->lost.wants_snapshot = true;
	rlog_segment_name(name, seq);
	log_line(l, 'W', "raft log damaged file=%s offset=%" PRIu64 ": a snapshot will replace it",
		 name, offset);
}

static int read_record(struct rlog_log *l, uint64_t index, const struct rlog_index_entry *e,
		       struct rlog_buf **buf)
{
	size_t bytes = rlog_record_bytes(e->len);
	char name[RLOG_SEGMENT_NAME_SIZE];
	struct rlog_record_header r;
	const uint8_t *at;
	int err = 0;

	assert(e->seq != 0 && e->seq <= l->tail.seq);
	rlog_segment_name(name, e->seq);
	if (!window_has(l, e->seq, e->offset, bytes))
		err = window_load(l, e->seq, e->offset, bytes);
	if (err < 0 && !rlog_log_is_loss(err))
		log_line(l, 'E', "cannot read the raft log file=%s offset=%" PRIu64 " error=\"%s\"",
			 name, e->offset, strerror(-err));
	if (err < 0)
		return err;
	at = l->window.bytes + (e->offset - l->window.offset);
	if (!window_has(l, e->seq, e->offset, bytes) ||
	    !rlog_record_decode(at, bytes, l->meta.epoch, &r) || r.index != index ||
	    r.term != e->term || r.type != e->type || r.len != e->len) {
		l->window.len = 0;
		return -EBADMSG;
	}
	*buf = rlog_buf_new(r.len);
	if (!*buf)
		return -ENOMEM;
	memcpy((*buf)->data, at + RLOG_RECORD_HEADER, r.len);
	return 0;
}

int rlog_log_read(struct rlog_log *l, uint64_t index, struct rlog_record *out)
{
	struct rlog_index_entry e;
	int err;

	if (!rlog_index_get(&l->index, index, &e))
		return -ENOENT;
	*out = (struct rlog_record){.index = index, .term = e.term, .type = e.type};
	if (index >= l->cache.first) {
		out->buf = rlog_buf_ref(*cache_at(l, index));
		return 0;
	}
	assert(index <= l->durable);
	for (const struct membership *m = l->memberships; m && e.type == RAFT_CHANGE; m = m->next) {
		if (m->index == index) {
			out->buf = rlog_buf_ref(m->buf);
			return 0;
		}
	}
	err = read_record(l, index, &e, &out->buf);
	if (rlog_log_is_loss(err))
		note_loss(l, e.seq, e.offset);
	return err;
}

int rlog_log_members_at(struct rlog_log *l, uint64_t index, uint64_t *conf_index,
			struct rlog_buf **out)
{
	const struct rlog_snapshot *old = &l->snapshot;
	const uint64_t first = rlog_log_first(l);
	struct rlog_record rec = {0};

	for (uint64_t i = index; i >= first && i > old->index; i--) {
		uint64_t term;
		uint8_t type;
		size_t len;
		int rv = rlog_log_describe(l, i, &term, &type, &len);

		if (rv != 0)
			return rv;
		if (type != RAFT_CHANGE)
			continue;
		rv = rlog_log_read(l, i, &rec);
		*conf_index = i;
		*out = rec.buf;
		return rv;
	}
	if (old->image == NULL)
		return -ENOENT;
	*conf_index = old->conf_index;
	*out = rlog_buf_new(old->conf_len);
	if (*out == NULL)
		return -ENOMEM;
	memcpy((*out)->data, old->conf, old->conf_len);
	return 0;
}

/* ---- reading on another thread ---- */

#define PLACES_READ_BYTES (1u << 20) /* at once, or one entry */

static uint64_t end_of(const struct rlog_place *place)
{
	return place->offset + rlog_record_bytes(place->len);
}

int rlog_places_find(const struct rlog_log *l, uint64_t first, uint64_t last,
		     struct rlog_places *out)
{
	struct rlog_index_entry e;

	*out = (struct rlog_places){.epoch = l->meta.epoch};
	for (uint64_t i = first; i <= last && out->count < RLOG_PLACES_MAX; i++) {
		struct rlog_place *place = &out->at[out->count];

		if (!rlog_index_get(&l->index, i, &e) || !e.seq)
			break;
		*place = (struct rlog_place){i, e.term, e.offset, e.len, e.type};
		if (!out->count)
			out->seq = e.seq;
		else if (e.seq != out->seq || end_of(place) - out->at[0].offset > PLACES_READ_BYTES)
			break;
		out->count++;
	}
	return out->count ? 0 : -ENOENT;
}

static int read_records(const uint8_t *bytes, uint64_t base, const struct rlog_places *places,
			rlog_place_fn *each, void *arg)
{
	int rv = 0;

	for (unsigned i = 0; i < places->count && !rv; i++) {
		const struct rlog_place *place = &places->at[i];
		const uint8_t *at = bytes + (place->offset - base);
		struct rlog_record_header r;

		if (!rlog_record_decode(at, rlog_record_bytes(place->len), places->epoch, &r) ||
		    r.index != place->index || r.term != place->term || r.len != place->len)
			return -EBADMSG;
		rv = each(arg, place, at + RLOG_RECORD_HEADER);
	}
	return rv;
}

int rlog_places_read(struct rlog_disk *d, const struct rlog_places *places, rlog_place_fn *each,
		     void *arg)
{
	const uint64_t base = places->at[0].offset / RLOG_BLOCK * RLOG_BLOCK;
	const uint64_t end = end_of(&places->at[places->count - 1]);
	const size_t len = (size_t)(end - base + RLOG_BLOCK - 1) / RLOG_BLOCK * RLOG_BLOCK;
	uint8_t *bytes = aligned_alloc(RLOG_BLOCK, len);
	char name[RLOG_SEGMENT_NAME_SIZE];
	int64_t got;
	int handle;

	assert(places->count <= RLOG_PLACES_MAX);
	if (!bytes)
		return -ENOMEM;
	rlog_segment_name(name, places->seq);
	handle = d->open(d, name, false);
	got = handle < 0 ? handle : d->pread(d, handle, bytes, len, base);
	if (handle >= 0)
		d->close(d, handle);
	if (got >= 0)
		got = (uint64_t)got < end - base ? -EBADMSG
						 : read_records(bytes, base, places, each, arg);
	/* The file may have become another segment meanwhile: it has lost its name before. */
	if (got == -EBADMSG) {
		handle = d->open(d, name, false);
		if (handle >= 0)
			d->close(d, handle);
		else
			got = handle;
	}
	free(bytes);
	return (int)got;
}

/* ---- compaction ---- */

/* A snapshot allows removing the front of the log, or restarting the log after it.
 *
 * Segments go whole, oldest first, so that the rest never has a gap. A segment may go when the snapshot covers all its
 * valid entries, which the index knows. Entries that a later truncation has replaced are not valid. The header of a
 * later segment may then name a higher first index than the truncation, which is why recovery lets a log begin at a
 * truncation. While a truncation is not durable nothing goes; the next snapshot catches up.
 *
 * A restart is a segment whose header says so. Until that segment has its name the old log counts. From then on nothing
 * of it does, whatever is left of its files.
 */

const struct rlog_snapshot *rlog_log_snapshot(const struct rlog_log *l)
{
	return l->snapshot.image ? &l->snapshot : NULL;
}

int rlog_log_set_snapshot(struct rlog_log *l, struct rlog_buf *image)
{
	struct rlog_snapshot next;
	struct rlog_index_entry e;
	int rv = rlog_snapshot_decode(image, l->opt.cluster_id, &next);

	if (rv < 0)
		return rv;
	rlog_snapshot_clear(&l->snapshot);
	l->snapshot = next;
	l->lost.wants_snapshot = false;
	l->bytes_since = 0;
	for (uint64_t i = next.index + 1; rlog_index_get(&l->index, i, &e); i++)
		l->bytes_since += rlog_record_bytes(e.len);
	return 0;
}

bool rlog_log_removal_begin(struct rlog_log *l, struct rlog_log_removal *r)
{
	const struct rlog_log_segment *first = &l->segments[0];

	if (l->segment_count < 2 || first->seq >= l->kept_seq)
		return false;
	if (l->window.handle >= 0 && l->window.seq == first->seq) {
		l->d->close(l->d, l->window.handle);
		l->window.handle = -1;
		l->window.len = 0;
	}
	*r = (struct rlog_log_removal){.kept.bytes = first->bytes};
	rlog_segment_name(r->name, first->seq);
	/* Where space is plentiful, the file is kept for a later segment, or its removal is left to rlog_log_spare_make(). */
	if (!has_space(l->d, RLOG_USED_MAX * first->bytes)) {
		give_used_back(l);
	} else if (l->spares.used_count < RLOG_USED_MAX && first->bytes == l->opt.segment_bytes) {
		r->kept.used = true;
		spare_name(l, r->kept.name);
	} else if (l->spares.has_maker) {
		r->kept.is_surplus = true;
		surplus_name(r->kept.name, l->spares.surplus_end);
	}
	return true;
}

void rlog_log_removal_make(struct rlog_disk *d, struct rlog_log_removal *r)
{
	if ((r->kept.used || r->kept.is_surplus) && d->rename(d, r->name, r->kept.name) == 0)
		return;
	r->kept.used = r->kept.is_surplus = false;
	r->error = d->unlink(d, r->name);
}

void rlog_log_removal_end(struct rlog_log *l, const struct rlog_log_removal *r)
{
	rlog_log_spare_again(l); /* there may be room for one now */
	if (r->error < 0 && r->error != -ENOENT) {
		log_line(l, 'W',
			 "cannot remove a raft log segment, trying again later file=%s "
			 "error=\"%s\"",
			 r->name, strerror(-r->error));
		l->kept_seq = 0; /* a gap would be damage */
		return;
	}
	assert(l->spares.used_count + r->kept.used <= RLOG_USED_MAX);
	if (r->kept.used)
		l->spares.used[l->spares.used_count++] = r->kept;
	l->spares.surplus_end += r->kept.is_surplus;
	l->segment_count--;
	memmove(l->segments, l->segments + 1, l->segment_count * sizeof(*l->segments));
}

/* Removes the segments before `seq`, oldest first, and stops at one that cannot be removed. */
static void remove_before(struct rlog_log *l, uint64_t seq)
{
	struct rlog_log_removal removal;

	l->kept_seq = seq;
	while (rlog_log_removal_begin(l, &removal)) {
		rlog_log_removal_make(l->d, &removal);
		rlog_log_removal_end(l, &removal);
	}
}

uint64_t rlog_log_cluster(const struct rlog_log *l)
{
	return l->opt.cluster_id;
}

uint64_t rlog_log_bytes(const struct rlog_log *l)
{
	uint64_t bytes = 0;

	for (size_t i = 0; i < l->segment_count; i++)
		bytes += l->segments[i].bytes;
	return bytes;
}

uint64_t rlog_log_bytes_since(const struct rlog_log *l)
{
	return l->bytes_since;
}

/* The segment of the first entry that must stay; the tail when there is none on disk. */
static uint64_t first_needed(const struct rlog_log *l)
{
	struct rlog_index_entry e;

	if (rlog_index_get(&l->index, l->snapshot.index + 1, &e) && e.seq)
		return e.seq;
	return l->tail.seq;
}

/* The first entry that lies in `seq` or later. */
static uint64_t first_in(const struct rlog_log *l, uint64_t seq)
{
	uint64_t low = l->index.first, high = l->index.last + 1;

	while (low < high) {
		uint64_t mid = low + (high - low) / 2;
		struct rlog_index_entry e;

		rlog_index_get(&l->index, mid, &e);
		if (e.seq && e.seq < seq)
			low = mid + 1;
		else
			high = mid;
	}
	return low;
}

void rlog_log_compact(struct rlog_log *l, uint64_t keep_bytes)
{
	uint64_t needed = first_needed(l), bytes = rlog_log_bytes(l), first, seq;
	size_t gone = 0;

	if (!l->snapshot.image || l->failed || l->replacing)
		return;
	/* What a truncation replaces still counts on disk, and what it leaves may be behind the first
	 * entry of the segments that would stay. */
	if (l->truncate_from || (l->write.bytes > 0 && l->write.truncates))
		return;
	while (gone + 1 < l->segment_count && l->segments[gone].seq < needed &&
	       (bytes - l->segments[gone].bytes >= keep_bytes ||
		l->segments[gone].seq <= l->lost.seq))
		bytes -= l->segments[gone++].bytes;
	if (gone == 0 && !rlog_log_has_lost_segment(l))
		return;
	seq = l->segments[gone].seq;
	/* Of a lost segment that must stay, the covered entries go: a follower then gets the snapshot in their place. */
	first = seq <= l->lost.seq ? l->snapshot.index + 1 : first_in(l, seq);
	assert(first <= l->snapshot.index + 1);
	/* Payloads in memory are of entries not delivered yet, or recent: they may be in front. */
	for (; l->cache.first < first && l->cache.first <= l->index.last; l->cache.first++)
		cache_drop(l, l->cache.first);
	if (l->cache.first < first)
		l->cache.first = first;
	rlog_index_drop(&l->index, first);
	assert_order(l);
	l->kept_seq = seq;
	if (!l->opt.owner_removes)
		remove_before(l, seq);
}

int rlog_log_replace(struct rlog_log *l)
{
	const uint64_t first = l->snapshot.index + 1;

	assert(l->snapshot.image && l->write.bytes == 0);
	if (l->failed)
		return -EIO;
	l->replacing = true;
	l->next_index = first;
	for (; l->cache.bufs && l->cache.first <= l->index.last; l->cache.first++)
		cache_drop(l, l->cache.first);
	assert(l->cache.bytes == 0);
	rlog_index_free(&l->index);
	rlog_index_init(&l->index, first);
	l->truncate_from = 0;
	l->durable = l->placed = l->delivered = l->write.last = first - 1;
	l->cache.first = first;
	l->bytes_since = 0;
	return store_owed_restart(l);
}

/* ---- lost files ---- */

/* No entry is rewritten and none is given up. The log leaves a lost tail for a new segment, and is compacted past the lost
 * segments when a snapshot covers them. A crash in between leaves a gap, and a log with a gap does not open. So the node
 * cannot return without an entry that it has acknowledged. Nor does a log open without its term and vote. */

int rlog_log_rescue(struct rlog_log *l, uint64_t index, struct rlog_record *out)
{
	l->lost.has_reader = true;
	return rlog_log_read(l, index, out);
}

bool rlog_log_has_lost_segment(const struct rlog_log *l)
{
	return l->lost.seq >= l->segments[0].seq;
}

bool rlog_log_wants_snapshot(const struct rlog_log *l)
{
	return l->lost.wants_snapshot && l->lost.seq < l->tail.seq;
}

int rlog_log_check_begin(struct rlog_log *l, struct rlog_log_check *c)
{
	*c = (struct rlog_log_check){
		.segments = calloc(l->segment_count, sizeof(*l->segments)),
		.segment_count = l->segment_count,
		.written_seq = UINT64_MAX,
		.meta_counter = l->meta.counter,
		.meta_inode = l->meta_inode,
		.tail_seq = l->tail.seq,
		.batch = l->batch - (l->write.bytes > 0),
		.has_snapshot = l->snapshot.image != NULL,
		.syncs = l->lost.seq != 0 && !rlog_log_has_lost_segment(l),
	};
	if (!c->segments)
		return -ENOMEM;
	memcpy(c->segments, l->segments, l->segment_count * sizeof(*l->segments));
	if (c->batch != l->checked.batch) {
		c->written_seq = l->checked.seq;
		rlog_places_find(l, l->durable, l->durable, &c->last);
	}
	return 0;
}

/* Creates the file of the term and vote again. Returns 0, or -errno without such a file: later votes would miss it. */
static int renew_meta(struct rlog_log *l)
{
	char errmsg[RLOG_ERRMSG_SIZE];
	struct rlog_meta stored;
	int bad_slots, rv;

	l->d->unlink(l->d, RLOG_META_NAME);
	rv = rlog_meta_create(l->d, &l->meta);
	if (rv >= 0)
		rv = l->d->sync_dir(l->d);
	if (rv >= 0)
		rv = rlog_meta_open(l->d, &stored, &bad_slots, errmsg);
	if (rv < 0) {
		l->d->unlink(l->d, RLOG_META_NAME);
		l->d->sync_dir(l->d);
		return rv;
	}
	l->d->close(l->d, l->meta_handle);
	l->meta_handle = rv;
	l->meta_inode = l->d->inode(l->d, rv);
	l->meta.counter = stored.counter;
	rlog_meta_note_tail(l->d, l->meta.epoch, l->tail.seq);
	log_line(l, 'W', "wrote a lost file again file=" RLOG_META_NAME);
	return 0;
}

void rlog_log_check_end(struct rlog_log *l, struct rlog_log_check *c)
{
	c->has_loss = c->is_meta_lost || c->is_snapshot_lost;
	/* Without a directory, the attempt at a new segment would stop the node. */
	if (c->is_meta_lost && renew_meta(l) == -ENOENT)
		return;
	/* Compaction may have removed the segment during the check. */
	if (c->lost_seq >= l->segments[0].seq && c->lost_seq >= l->kept_seq)
		note_loss(l, c->lost_seq, 0);
	if (c->error == 0) {
		l->checked.seq = c->tail_seq;
		l->checked.batch = c->batch;
		if (c->syncs && !rlog_log_has_lost_segment(l))
			l->lost.seq = 0;
	}
	l->lost.wants_snapshot = c->is_snapshot_lost || rlog_log_has_lost_segment(l);
	l->lost.has_reader &= l->lost.seq != 0;
	c->has_loss |= l->lost.seq != 0;
}

/* ---- creating, opening and closing ---- */

/* Opening reads the whole log (scan.c), builds the index in memory, drops what a crash tore, and prepares the next
 * write. */

#define SEGMENT_BYTES (8u << 20)
#define CACHE_BYTES (32u << 20)

static void options_default(struct rlog_log_options *opt)
{
	if (opt->segment_bytes == 0)
		opt->segment_bytes = SEGMENT_BYTES;
	if (opt->segment_bytes < 2 * RLOG_BLOCK)
		opt->segment_bytes = 2 * RLOG_BLOCK;
	opt->segment_bytes = (opt->segment_bytes + RLOG_BLOCK - 1) / RLOG_BLOCK * RLOG_BLOCK;
	if (opt->format_reads == 0)
		opt->format_reads = RLOG_FORMAT_LEVEL;
	if (opt->cache_bytes == 0)
		opt->cache_bytes = CACHE_BYTES;
}

static int make_files(struct rlog_disk *d, const struct rlog_log_options *o, struct rlog_meta *m,
		      uint64_t first_index, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_log_spare spare = {.name = "spare-00000000.tmp", .bytes = o->segment_bytes};
	struct rlog_segment_header h;
	bool renamed;
	int rv;

	m->cluster_id = o->cluster_id;
	m->node_id = o->node_id;
	m->format = o->format_needed > RLOG_FORMAT_OLDEST ? o->format_needed : RLOG_FORMAT_OLDEST;
	if (getrandom(&m->epoch, sizeof(m->epoch), 0) != sizeof(m->epoch)) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot make the raft log: no random numbers");
		return -EIO;
	}
	h = (struct rlog_segment_header){
		.cluster_id = o->cluster_id,
		.node_id = o->node_id,
		.epoch = m->epoch,
		.seq = 1,
		.bytes = o->segment_bytes,
		.first_index = first_index,
		.chain = m->epoch,
	};
	rv = rlog_meta_create(d, m);
	if (rv >= 0)
		rv = rlog_log_spare_make(d, &spare);
	if (rv >= 0)
		rv = segment_install(d, spare.name, &h, &renamed);
	if (rv >= 0)
		rv = d->close(d, rv);
	if (rv < 0)
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot make the raft log: %s", strerror(-rv));
	return rv;
}

int rlog_log_flush(struct rlog_log *l)
{
	struct rlog_log_write w;
	int64_t rv;
	int err;

	while ((err = rlog_log_write_begin(l, &w)) == 1) {
		rv = l->d->pwritev(l->d, w.handle, w.iov, w.iov_count, w.offset);
		rlog_log_write_end(l, rv);
		if (rv < 0)
			return (int)rv;
	}
	return err;
}

static int write_first(struct rlog_disk *d, const struct rlog_log_options *opt,
		       const struct rlog_record *first, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_log *l;
	int err = rlog_log_open(&l, d, opt, errmsg);

	if (err < 0)
		return err;
	err = rlog_log_append(l, first, 1);
	if (err == 0)
		err = rlog_log_flush(l);
	rlog_log_close(l);
	if (err < 0)
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot write the first raft log entry: %s",
			 strerror(-err));
	return err;
}

int rlog_log_create(struct rlog_disk *d, const struct rlog_log_options *opt,
		    const struct rlog_record *first, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_log_options o = *opt;
	struct rlog_meta m = {.term = first ? first->term : 0};
	int rv;

	assert(!first || first->index == 1);
	options_default(&o);
	rv = make_files(d, &o, &m, 1, errmsg);
	return rv == 0 && first ? write_first(d, &o, first, errmsg) : rv;
}

int rlog_log_create_at(struct rlog_disk *d, const struct rlog_log_options *opt,
		       const struct rlog_log_begin *begin, char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_log_options o = *opt;
	struct rlog_meta m = {.term = begin->term, .voted_for = begin->voted_for};

	options_default(&o);
	return make_files(d, &o, &m, begin->first_index, errmsg);
}

struct opening {
	struct rlog_log *l;
	uint64_t term; /* the latest of any record */
};

static void begin_at(struct rlog_log *l, uint64_t index)
{
	rlog_index_free(&l->index);
	rlog_index_init(&l->index, index);
	l->bytes_since = 0;
}

static int open_segment(void *arg, const struct rlog_segment_header *h, bool void_before)
{
	struct opening *o = arg;

	if (void_before)
		begin_at(o->l, h->first_index);
	return note_segment(o->l, h->seq, h->bytes, 0);
}

static int open_record(void *arg, const struct rlog_record_header *r, const uint8_t *payload,
		       uint64_t seq, uint64_t offset)
{
	struct opening *o = arg;
	struct rlog_index *x = &o->l->index;

	if (r->type == RLOG_RECORD_TRUNCATE) {
		if (r->index < x->first)
			begin_at(o->l, r->index);
		else
			rlog_index_truncate(x, r->index);
		return 0;
	}
	if (r->index > o->l->snapshot.index)
		o->l->bytes_since += rlog_record_bytes(r->len);
	if (rlog_index_reserve(x, 1) < 0)
		return -ENOMEM;
	rlog_index_add(x, r->term, r->type, r->len);
	rlog_index_place(x, r->index, seq, offset);
	if (r->type == RAFT_CHANGE)
		memberships_add(o->l, payload, r->len);
	if (r->commit_lag != 0 && r->commit_lag < r->index)
		rlog_log_note_committed(o->l, r->index - r->commit_lag);
	if (r->term > o->term)
		o->term = r->term;
	return 0;
}

/* Opens the last segment for appending: reads the block in which the log ends, and overwrites what follows with zeros. */
static int open_tail(struct rlog_log *l, const struct rlog_scan_end *end)
{
	uint64_t base = end->offset / RLOG_BLOCK * RLOG_BLOCK, at, to;
	size_t used = (size_t)(end->offset - base);
	char name[RLOG_SEGMENT_NAME_SIZE];
	int64_t rv;

	rlog_segment_name(name, end->segment.seq);
	rv = l->d->open(l->d, name, false);
	if (rv < 0)
		return (int)rv;
	l->tail.handle = (int)rv;
	l->segments[l->segment_count - 1].inode = l->d->inode(l->d, l->tail.handle);
	l->tail.seq = end->segment.seq;
	l->tail.bytes = end->segment.bytes;
	l->tail.offset = l->tail.durable_offset = end->offset;
	l->chain = end->chain;
	l->batch = end->batch;
	l->next_index = end->next_index;
	if (stage_reserve(l, RLOG_BLOCK) < 0)
		return -ENOMEM;
	memset(l->write.stage, 0, RLOG_BLOCK);
	if (used > 0) {
		rv = l->d->pread(l->d, l->tail.handle, l->write.stage, RLOG_BLOCK, base);
		if (rv < 0)
			return (int)rv;
		if (rv != RLOG_BLOCK)
			return -EIO;
		memset(l->write.stage + used, 0, RLOG_BLOCK - used);
	}
	if (end->left_to == 0)
		return 0;
	if (end->torn_bytes > 0)
		log_line(l, 'W',
			 "dropped a torn write at the raft log's end file=%s offset=%" PRIu64
			 " bytes=%" PRIu64,
			 name, end->offset, end->torn_bytes);
	at = end->left_from / RLOG_BLOCK * RLOG_BLOCK;
	to = (end->left_to + RLOG_BLOCK - 1) / RLOG_BLOCK * RLOG_BLOCK;
	if (at == base && used > 0) {
		struct iovec iov = {l->write.stage, RLOG_BLOCK};

		rv = l->d->pwritev(l->d, l->tail.handle, &iov, 1, base);
		if (rv < 0)
			return (int)rv;
		at += RLOG_BLOCK;
	}
	return write_zeros(l->d, l->tail.handle, at, to);
}

struct spares {
	char names[64][32];
	size_t count;
};

static void note_spare(void *arg, const char *name)
{
	struct spares *s = arg;

	if (rlog_segment_name_is_spare(name) && strlen(name) < sizeof(s->names[0]) &&
	    s->count < sizeof(s->names) / sizeof(s->names[0]))
		strcpy(s->names[s->count++], name);
}

/* Removes the spares of an earlier process, which may be incomplete. */
static void remove_spares(struct rlog_log *l)
{
	struct spares s = {.count = 0};

	if (l->d->list(l->d, note_spare, &s) < 0)
		return;
	for (size_t i = 0; i < s.count; i++)
		l->d->unlink(l->d, s.names[i]);
}

/* Checks that the log continues the snapshot, and completes an installation that a crash has cut short. 0 or -errno.
 *
 *   the log                              | what that is
 *   -------------------------------------+----------------------------------------------------------
 *   has the snapshot's entry, of its     | the good case
 *   term, or begins right behind it      |
 *   ends before that entry, or has one   | rlog_install() was cut short between storing the snapshot
 *   of another term there                | and replacing the log: that is done now, as is taking over
 *                                        | the term in which the snapshot was taken; on a full disk,
 *                                        | both wait for the next write
 *   begins later                         | damage: entries between the two are missing
 *
 * Files in front of where the log begins are what was not removed in time. */
static int match_snapshot(struct rlog_log *l, const struct rlog_scan_end *end,
			  char errmsg[RLOG_ERRMSG_SIZE])
{
	const uint64_t index = l->snapshot.index;
	struct rlog_index_entry e;
	int err;

	if (!l->snapshot.image)
		return 0;
	if (l->index.first > index + 1) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "raft log damaged file=" RLOG_SNAPSHOT_NAME
			 " offset=0 (the log begins at %" PRIu64 ", the snapshot ends at %" PRIu64
			 "): " RLOG_RESTORE_HINT,
			 l->index.first, index);
		return -EBADMSG;
	}
	remove_before(l, end->first_seq);
	if (l->index.first == index + 1 ||
	    (rlog_index_get(&l->index, index, &e) && e.term == l->snapshot.term))
		return 0;
	err = rlog_log_replace(l);
	if (err == -ENOSPC) /* the next write makes the segment */
		return 0;
	if (err < 0)
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot replace the raft log: %s",
			 strerror(-err));
	return err;
}

static void note_last(void *arg, const char *name)
{
	uint64_t *last = arg, seq;

	if (rlog_segment_name_parse(name, &seq) && seq > *last)
		*last = seq;
}

static int settle_file(struct rlog_log *l, const char *name)
{
	const int handle = l->d->open(l->d, name, false);
	int err;

	if (handle < 0) /* whoever reads the file reports its absence */
		return handle == -ENOENT ? 0 : handle;
	err = l->d->settle(l->d, handle);
	l->d->close(l->d, handle);
	return err;
}

/* Makes durable what a killed process has left visible: names, the term and the vote. Also waits for its last write to the
 * last segment, which could otherwise overwrite what this process writes there and acknowledges. */
static int settle_previous(struct rlog_log *l)
{
	char name[RLOG_SEGMENT_NAME_SIZE];
	uint64_t last = 0;
	int err = l->d->sync_dir(l->d);

	if (err == 0)
		err = settle_file(l, RLOG_META_NAME);
	if (err == 0)
		err = l->d->list(l->d, note_last, &last);
	if (err < 0 || last == 0) /* the scan tells that there is none */
		return err;
	rlog_segment_name(name, last);
	return settle_file(l, name);
}

/* Reads term and vote, and refuses those of another node. 0, or -errno with `errmsg`. */
static int open_meta(struct rlog_log *l, char errmsg[RLOG_ERRMSG_SIZE])
{
	int bad_slots, err;

	l->meta_handle = rlog_meta_open(l->d, &l->meta, &bad_slots, errmsg);
	if (l->meta_handle < 0)
		return l->meta_handle;
	l->meta_inode = l->d->inode(l->d, l->meta_handle);
	err = rlog_meta_readable(&l->meta, l->opt.format_reads, errmsg);
	if (err < 0)
		return err;
	if (l->meta.cluster_id != l->opt.cluster_id || l->meta.node_id != l->opt.node_id) {
		bool cluster = l->meta.cluster_id != l->opt.cluster_id;

		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "raft log of another %s file=%s node=%08" PRIx64
			 ": give the data directory of this node",
			 cluster ? "cluster" : "node", RLOG_META_NAME, l->meta.node_id);
		return -EXDEV;
	}
	if (l->opt.is_for_node && l->meta.format < RLOG_FORMAT_OLDEST) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "the Raft log is at format level %u, and this version needs %u: %s",
			 l->meta.format, RLOG_FORMAT_OLDEST, RLOG_FORMAT_REMEDY);
		return -ENOEXEC;
	}
	if (bad_slots)
		log_line(l, 'W',
			 "dropped a torn update of the raft term file=%s term=%" PRIu64
			 " voted_for=%08" PRIx64,
			 RLOG_META_NAME, l->meta.term, l->meta.voted_for);
	return 0;
}

static int open_all(struct rlog_log *l, char errmsg[RLOG_ERRMSG_SIZE])
{
	static const struct rlog_scan_ops ops = {.segment = open_segment, .record = open_record};
	struct opening o = {.l = l};
	struct rlog_scan_of of;
	struct rlog_scan_end end;
	int err = settle_previous(l);

	if (err < 0) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot sync the existing Raft log: %s",
			 strerror(-err));
		return err;
	}
	err = open_meta(l, errmsg);
	if (err < 0)
		return err;
	err = rlog_snapshot_load(l->d, l->opt.cluster_id, &l->snapshot, errmsg);
	if (err < 0)
		return err;
	of = (struct rlog_scan_of){l->d, &l->meta, l->snapshot.index};
	err = rlog_scan(&of, &ops, &o, &end, errmsg);
	if (err == -ENOMEM)
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "out of memory reading the raft log");
	if (err < 0)
		return err;
	/* A term is durable before an entry of it is written. */
	if (o.term > l->meta.term) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "raft log damaged file=%s offset=0 (term %" PRIu64
			 " but the log has entries of term %" PRIu64 "): " RLOG_RESTORE_HINT,
			 RLOG_META_NAME, l->meta.term, o.term);
		return -EBADMSG;
	}
	err = open_tail(l, &end);
	if (err < 0) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE,
			 "cannot open the end of the raft log segment=%" PRIu64 ": %s",
			 end.segment.seq, strerror(-err));
		return err;
	}
	l->durable = l->placed = l->index.last;
	l->cache.first = l->index.last + 1;
	remove_spares(l);
	if (l->tail.seq > 1 && l->tail.seq > l->meta.tail_seq)
		rlog_meta_note_tail(l->d, l->meta.epoch, l->tail.seq);
	if (l->snapshot.image && l->snapshot.taken_term > l->meta.term) {
		err = rlog_log_set_meta(l, l->snapshot.taken_term, 0);
		if (err < 0 && err != -ENOSPC) { /* else the next write stores it */
			snprintf(errmsg, RLOG_ERRMSG_SIZE, "cannot store the snapshot's term: %s",
				 strerror(-err));
			return err;
		}
	}
	return match_snapshot(l, &end, errmsg);
}

static void log_free(struct rlog_log *l)
{
	if (l->meta_handle >= 0)
		l->d->close(l->d, l->meta_handle);
	if (l->tail.handle >= 0)
		l->d->close(l->d, l->tail.handle);
	if (l->window.handle >= 0)
		l->d->close(l->d, l->window.handle);
	for (; l->cache.first <= l->index.last && l->cache.bufs; l->cache.first++)
		cache_drop(l, l->cache.first);
	rlog_index_free(&l->index);
	rlog_snapshot_clear(&l->snapshot);
	memberships_trim(l, 1, 0);
	free(l->segments);
	free(l->cache.bufs);
	free(l->write.stage);
	free(l->window.bytes);
	free(l);
}

int rlog_log_open(struct rlog_log **out, struct rlog_disk *d, const struct rlog_log_options *opt,
		  char errmsg[RLOG_ERRMSG_SIZE])
{
	struct rlog_log *l = calloc(1, sizeof(*l));
	int err;

	if (!l) {
		snprintf(errmsg, RLOG_ERRMSG_SIZE, "out of memory opening the raft log");
		return -ENOMEM;
	}
	l->d = d;
	l->opt = *opt;
	options_default(&l->opt);
	l->meta_handle = l->tail.handle = l->window.handle = -1;
	err = open_all(l, errmsg);
	if (err < 0) {
		log_free(l);
		return err;
	}
	*out = l;
	return 0;
}

void rlog_log_close(struct rlog_log *l)
{
	struct rlog_meta last;

	if (!l)
		return;
	/* Note how far the log is durable: damage of its last write can then be told from a torn
	 * one. A failure costs only that. */
	last = l->meta;
	last.durable_batch = l->batch;
	if (!l->failed && l->write.bytes == 0 && last.durable_batch > l->meta.durable_batch)
		rlog_meta_store(l->d, l->meta_handle, &last);
	surplus_remove(l);
	log_free(l);
}
