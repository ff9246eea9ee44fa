/* See fcntl_table.h. */
#include "lock/fcntl_table.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>
#include "array.h"

/* ---- one holder's ranges ------------------------------------------------------------------------- */

/* The index of the first range that ends at `byte` or after it. */
static size_t first_reaching(const struct wrep_lock_holder *h, uint64_t byte)
{
	size_t low = 0, high = h->count;

	while (low < high) {
		const size_t middle = low + (high - low) / 2;

		if (h->ranges[middle].bytes.last < byte)
			low = middle + 1;
		else
			high = middle;
	}
	return low;
}

const struct wrep_range *wrep_lock_table_meets(const struct wrep_lock_holder *holder, int type,
					       struct wrep_bytes bytes)
{
	if (!holder || type == F_UNLCK)
		return NULL;
	for (size_t i = first_reaching(holder, bytes.first);
	     i < holder->count && holder->ranges[i].bytes.first <= bytes.last; i++)
		if (type == F_WRLCK || holder->ranges[i].type == F_WRLCK)
			return &holder->ranges[i];
	return NULL;
}

bool wrep_lock_table_is_held(const struct wrep_locked_file *file, int type, struct wrep_bytes bytes,
			     uint64_t before_ms)
{
	WREP_EACH_HOLDER(h, file) {
		const struct wrep_range *range = wrep_lock_table_meets(h, type, bytes);

		if (range && !h->owner.is_daemon && range->since_ms <= before_ms)
			return true;
	}
	return false;
}

static void merge(struct wrep_range *into, const struct wrep_range *range)
{
	if (range->bytes.first < into->bytes.first)
		into->bytes.first = range->bytes.first;
	if (range->bytes.last > into->bytes.last)
		into->bytes.last = range->bytes.last;
	if (range->since_ms < into->since_ms)
		into->since_ms = range->since_ms;
	if (range->blocked_ms > into->blocked_ms)
		into->blocked_ms = range->blocked_ms;
}

/* Replaces the ranges that overlap or touch the new one by at most three. 0 or -ENOLCK. */
static int set_range(struct wrep_lock_holder *h, const struct wrep_range *asked)
{
	const struct wrep_bytes bytes = asked->bytes;
	const size_t from = first_reaching(h, bytes.first ? bytes.first - 1 : 0);
	struct wrep_range pieces[3], middle = *asked, after = {.type = F_UNLCK};
	size_t to = from, count = 0;

	assert(bytes.first <= bytes.last && bytes.last <= INT64_MAX);
	for (; to < h->count && h->ranges[to].bytes.first <= bytes.last + 1; to++) {
		const struct wrep_range *old = &h->ranges[to];

		if (old->type == asked->type) {
			merge(&middle, old);
			continue;
		}
		if (old->bytes.first < bytes.first) {
			pieces[count] = *old;
			pieces[count++].bytes.last = bytes.first - 1;
		}
		if (old->bytes.last > bytes.last) {
			after = *old;
			after.bytes.first = bytes.last + 1;
		}
	}
	if (middle.type != F_UNLCK)
		pieces[count++] = middle;
	if (after.type != F_UNLCK)
		pieces[count++] = after;
	if (rlog_array_reserve(&h->ranges, &h->room, h->count - (to - from) + count,
			       sizeof *h->ranges))
		return -ENOLCK;
	memmove(h->ranges + from + count, h->ranges + to, (h->count - to) * sizeof *h->ranges);
	memcpy(h->ranges + from, pieces, count * sizeof *h->ranges);
	h->count = h->count - (to - from) + count;
	return 0;
}

/* ---- files and holders --------------------------------------------------------------------------- */

struct wrep_locked_file *wrep_lock_table_file(const struct wrep_lock_table *t, uint64_t number)
{
	struct wrep_locked_file *file;

	HASH_FIND(hh, t->files, &number, sizeof number, file);
	return file;
}

struct wrep_lock_holder *wrep_lock_table_holder(const struct wrep_locked_file *file,
						const struct wrep_lock_owner *owner)
{
	/* The ID of an OFD lock's owner is an address in the kernel, which the next open file may get before the RELEASE
	 * arrives. */
	WREP_EACH_HOLDER(h, file)
		if (h->owner.id == owner->id && (!h->is_ofd || h->owner.handle == owner->handle))
			return h;
	return NULL;
}

static struct wrep_locked_file *add_file(struct wrep_lock_table *t, uint64_t number)
{
	struct wrep_locked_file *file = calloc(1, sizeof *file);

	if (!file)
		return NULL;
	file->number = number;
	TAILQ_INIT(&file->holders);
	HASH_ADD(hh, t->files, number, sizeof file->number, file);
	if (file->hh.tbl)
		return file;
	free(file);
	return NULL;
}

int wrep_lock_table_set(struct wrep_lock_table *t, uint64_t number,
			const struct wrep_lock_owner *owner, const struct wrep_lock *lock,
			uint64_t now_ms)
{
	struct wrep_locked_file *file = wrep_lock_table_file(t, number);
	struct wrep_lock_holder *h = wrep_lock_table_holder(file, owner);
	int rc;

	if (!h && lock->type == F_UNLCK)
		return 0;
	if (!h) {
		h = calloc(1, sizeof *h);
		if (!h || (!file && !(file = add_file(t, number)))) {
			free(h);
			return -ENOLCK;
		}
		h->is_ofd = owner->is_daemon;
		TAILQ_INSERT_TAIL(&file->holders, h, link);
	}
	h->owner = *owner;
	h->changed_ms = now_ms;
	h->may_end = h->blocks_applier = h->tried_to_write = false;
	if (lock->type != F_UNLCK)
		h->process = lock->process;
	rc = set_range(h, &(struct wrep_range){lock->bytes, lock->type, now_ms, 0});
	if (!h->count)
		wrep_lock_table_drop(t, file, h);
	return rc;
}

void wrep_lock_table_drop(struct wrep_lock_table *t, struct wrep_locked_file *file,
			  struct wrep_lock_holder *holder)
{
	TAILQ_REMOVE(&file->holders, holder, link);
	free(holder->ranges);
	free(holder);
	if (!TAILQ_EMPTY(&file->holders))
		return;
	HASH_DEL(t->files, file); // NOLINT(clang-analyzer-unix.Malloc): it cannot follow uthash
	free(file);
}

void wrep_lock_table_clear(struct wrep_lock_table *t)
{
	while (t->files) // NOLINTNEXTLINE(clang-analyzer-unix.Malloc): as above
		wrep_lock_table_drop(t, t->files, TAILQ_FIRST(&t->files->holders));
}
