/* New segments: made of zeros under a temporary name, ahead of time when the owner has a thread for
 * it, given a header when they are taken into use, and only then their name. A crash on the way
 * leaves a file that the next opening removes.
 *
 * Better than a new file is one that was a segment and is not needed any more. It gets a temporary name, too, and keeps
 * its content: scan.c says why none of that can be taken for the log. So a log in use writes each byte once, and neither
 * takes blocks nor gives them back, for which commits would wait (of a file system that tells the disk, `discard`,
 * several ms). The former name has to be gone for good before the file gets its new header: else a crash could bring
 * back a segment with another one's number.
 *
 * A large transaction leaves more old segments than can be used again. They get temporary names as well, and whoever makes
 * the spares removes them one by one: freeing their blocks takes milliseconds each, which commits must not wait for. */
#include "log/segments.h"

#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "log/inside.h"
#include "log/line.h"

/* Left for barriers and membership changes: a node with a full disk can be started, and lead, often. */
#define ROOM_RESERVE (64u << 10)

/* One takes any record that walrepl submits. */
#define SHORT_SEGMENT (2u << 20)

/* Left to the databases, and to what makes them durable: the log is cut behind that, and gives space back. */
#define LEFT_BYTES (4u << 20)

static bool has_space(struct rlog_disk *d, uint64_t bytes)
{
	return d->space == NULL || d->space(d) >= bytes + LEFT_BYTES;
}

int rlog_log_write_zeros(struct rlog_disk *d, int handle, uint64_t from, uint64_t to)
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

/* The first write to an allocated extent has to record in the file system's journal that it is no longer empty. So small
 * commits need written zeros. A large transaction outruns the reuse of segments, and would write every byte twice. */
static int fill(struct rlog_disk *d, int handle, const struct rlog_log_spare *s)
{
	const int err = s->is_bulk && d->allocate ? d->allocate(d, handle, s->bytes) : -EOPNOTSUPP;

	if (err != -EOPNOTSUPP)
		return err;
	return s->ahead && d->write_zeros != NULL ? d->write_zeros(d, handle, s->bytes)
						  : rlog_log_write_zeros(d, handle, 0, s->bytes);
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
	/* What is too little is left to others, to whom it may be enough. */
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
	snprintf(name, 32, "spare-%08" PRIu64 ".tmp", l->spare_count++ % 100000000);
}

static void surplus_name(char name[32], uint64_t number)
{
	snprintf(name, 32, "spare-old-%08" PRIu64 ".tmp", number % 100000000);
}

/* How long the next segment is to be. Less than usual where that finds no room: the ones before it can go once there is one
 * behind them. */
static uint64_t next_bytes(const struct rlog_log *l)
{
	uint64_t bytes = l->opt.segment_bytes;

	while (l->used_count == 0 && bytes / 2 >= SHORT_SEGMENT && !has_space(l->d, bytes))
		bytes = bytes / 2 / RLOG_BLOCK * RLOG_BLOCK;
	return bytes;
}

/* What to make the next segment of. */
static void spare_fill(struct rlog_log *l, struct rlog_log_spare *s, uint64_t bytes)
{
	if (l->used_count > 0 && l->used[l->used_count - 1].bytes == bytes) {
		*s = l->used[--l->used_count];
		return;
	}
	*s = (struct rlog_log_spare){.bytes = bytes, .is_bulk = l->is_bulk};
	spare_name(l, s->name);
}

/* Others need the space more. */
static void give_used_back(struct rlog_log *l)
{
	while (l->used_count > 0)
		l->d->unlink(l->d, l->used[--l->used_count].name);
	rlog_log_surplus_remove(l);
}

void rlog_log_surplus_remove(struct rlog_log *l)
{
	char name[32];

	while (l->surplus_first < l->surplus_end) {
		surplus_name(name, l->surplus_first++);
		l->d->unlink(l->d, name);
	}
}

static bool set_aside(struct rlog_log *l, const char *segment)
{
	char name[32];

	surplus_name(name, l->surplus_end);
	if (!l->has_spare_maker || l->d->rename(l->d, segment, name) < 0)
		return false;
	l->surplus_end++;
	return true;
}

bool rlog_log_segment_keep(struct rlog_log *l)
{
	const struct rlog_log_segment *first = &l->segments[0];
	struct rlog_log_spare *s = &l->used[l->used_count];
	char name[RLOG_SEGMENT_NAME_SIZE];

	if (!has_space(l->d, RLOG_USED_MAX * first->bytes)) {
		give_used_back(l);
		return false;
	}
	rlog_segment_name(name, first->seq);
	if (l->used_count == RLOG_USED_MAX || first->bytes != l->opt.segment_bytes)
		return set_aside(l, name);
	*s = (struct rlog_log_spare){.bytes = first->bytes, .used = true};
	spare_name(l, s->name);
	if (l->d->rename(l->d, name, s->name) < 0)
		return false;
	l->used_count++;
	return true;
}

/* Has somebody made room since the last attempt? Who asks for space then is not to hear that there is none. (What failed though
 * there was space, by a quota, is tried again after a while: see rlog_log_spare_again().) */
static bool has_space_again(const struct rlog_log *l)
{
	return l->spare_state == SPARE_FAILED && l->spare_short && has_space(l->d, next_bytes(l));
}

static bool surplus_begin(struct rlog_log *l, struct rlog_log_spare *s)
{
	if (l->surplus_first == l->surplus_end || l->spare_state == SPARE_MAKING)
		return false;
	*s = (struct rlog_log_spare){.is_surplus = true};
	surplus_name(s->name, l->surplus_first++);
	l->removes_surplus = true;
	return true;
}

bool rlog_log_spare_begin(struct rlog_log *l, struct rlog_log_spare *s)
{
	l->has_spare_maker = true;
	if (l->failed || l->removes_surplus)
		return false;
	if (l->spare_state != SPARE_NONE && !(l->spare_state == SPARE_FAILED && l->spare_again) &&
	    !has_space_again(l))
		return surplus_begin(l, s);
	spare_fill(l, &l->spare, next_bytes(l));
	l->spare.ahead = true;
	l->spare_state = SPARE_MAKING;
	*s = l->spare;
	return true;
}

void rlog_log_spare_end(struct rlog_log *l, int result)
{
	if (l->removes_surplus) {
		l->removes_surplus = false;
		return;
	}
	assert(l->spare_state == SPARE_MAKING);
	/* A failure is not told again until the segment is needed: then it either works or
	 * counts. */
	l->spare_state = result < 0 ? SPARE_FAILED : SPARE_READY;
	l->spare_error = result;
	l->spare_short = rlog_log_is_no_space(result) && !has_space(l->d, next_bytes(l));
	l->spare_again = false;
}

void rlog_log_spare_again(struct rlog_log *l)
{
	l->spare_again = true;
}

size_t rlog_log_record_bytes(size_t payload_bytes)
{
	return rlog_record_bytes(payload_bytes);
}

static uint64_t staged_bytes(const struct rlog_log *l)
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
	const uint64_t staged = staged_bytes(l) + ROOM_RESERVE;
	uint64_t bytes = l->tail.bytes - l->tail.offset;

	*room = (struct rlog_log_room){.idle = l->placed == l->index.last,
				       .spare = l->spare_state == SPARE_READY};
	/* The end of the tail may be too short for a record. */
	if (l->spare_state == SPARE_READY && l->spare.bytes - RLOG_BLOCK > bytes)
		bytes = l->spare.bytes - RLOG_BLOCK;
	room->bytes = bytes > staged ? bytes - staged : 0;
	/* As long as nothing failed, what finds no spare has its segment made (rlog_log_next_segment()). */
	if (l->spare_state == SPARE_READY)
		room->beyond = -EAGAIN;
	else if (l->spare_state == SPARE_MAKING &&
		 (rlog_log_is_no_space(l->spare_error) || l->spare.bytes < l->opt.segment_bytes))
		room->beyond = -EAGAIN;
	else if (l->spare_state == SPARE_FAILED && rlog_log_is_no_space(l->spare_error))
		room->beyond = has_space_again(l) ? -EAGAIN : -ENOSPC;
}

int rlog_log_spare_now(struct rlog_log *l)
{
	struct rlog_log_spare spare;
	int err;

	if (l->failed)
		return -EIO;
	if (l->spare_state == SPARE_READY)
		return 0;
	assert(l->spare_state != SPARE_MAKING);
	spare_fill(l, &spare, next_bytes(l));
	err = rlog_log_spare_make(l->d, &spare);
	if (err < 0)
		return err;
	l->spare = spare;
	l->spare_state = SPARE_READY;
	return 0;
}

int rlog_log_segment_install(struct rlog_disk *d, const char *from,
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
	rv = d->pwritev(d, handle, &iov, 1, 0);
	free(block);
	if (rv >= 0) {
		err = d->rename(d, from, name);
		*renamed = err != -ENOSPC && err != -EDQUOT;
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

int rlog_log_note_segment(struct rlog_log *l, uint64_t seq, uint64_t bytes)
{
	if (l->segment_count == l->segment_room) {
		size_t room = l->segment_room ? 2 * l->segment_room : 16;
		struct rlog_log_segment *more = reallocarray(l->segments, room, sizeof(*more));

		if (!more)
			return -ENOMEM;
		l->segments = more;
		l->segment_room = room;
	}
	l->segments[l->segment_count++] = (struct rlog_log_segment){seq, bytes};
	return 0;
}

int rlog_log_next_segment(struct rlog_log *l, size_t record_bytes)
{
	uint64_t bytes = (2 * RLOG_BLOCK + record_bytes - 1) / RLOG_BLOCK * RLOG_BLOCK, usual;
	struct rlog_segment_header h = {
		.cluster_id = l->opt.cluster_id,
		.node_id = l->opt.node_id,
		.epoch = l->meta.epoch,
		.seq = l->tail.seq + 1,
		.first_index = l->next_index,
		.batch = l->batch,
		.chain = l->chain,
		.replaced = l->replacing,
	};
	struct rlog_log_spare spare;
	bool renamed = false;
	int handle, err = 0;

	l->is_bulk = record_bytes >= RLOG_BULK_BYTES || 2 * l->bulk_bytes > l->tail.bytes;
	usual = l->spare_state == SPARE_READY ? l->spare.bytes : next_bytes(l);
	if (bytes < usual)
		bytes = usual;
	if (rlog_log_note_segment(l, h.seq, bytes) < 0)
		return -ENOMEM;
	if (l->spare_state == SPARE_READY && l->spare.bytes == bytes) {
		spare = l->spare;
		l->spare_state = SPARE_NONE;
	} else {
		spare_fill(l, &spare, bytes);
		err = rlog_log_spare_make(l->d, &spare);
	}
	if (l->spare_state == SPARE_FAILED)
		l->spare_state = SPARE_NONE;
	h.bytes = bytes;
	h.reused = spare.used;
	handle = err < 0 ? err : rlog_log_segment_install(l->d, spare.name, &h, &renamed);
	if (handle < 0) {
		l->segment_count--;
		if (err == 0 && !renamed)
			l->d->unlink(l->d, spare.name);
		if (!renamed && rlog_log_is_no_space(handle))
			return -ENOSPC;
		if (!renamed && handle == -ENOMEM)
			return -ENOMEM;
		l->failed = true;
		rlog_log_line(l, 'E',
			      "cannot make a raft log segment segment=%" PRIu64 " error=\"%s\"",
			      h.seq, strerror(-handle));
		return -EIO;
	}
	l->d->close(l->d, l->tail.handle);
	l->bulk_bytes = 0;
	l->tail.seq = h.seq;
	l->tail.bytes = bytes;
	l->tail.offset = l->tail.durable_offset = RLOG_BLOCK;
	l->tail.handle = handle;
	return 0;
}
