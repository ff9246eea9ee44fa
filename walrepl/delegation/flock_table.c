/* See flock_table.h. Every change of a file's rows ends with settle(). */
#include "delegation/flock_table.h"

#include <stdlib.h>
#include "hash.h"

struct wrep_flock_file {
	uint64_t id;
	TAILQ_HEAD(, wrep_flock_row) rows; /* in the order of their arrival */
	UT_hash_handle hh;
};

/* The body may remove `r`, or settle `f`. */
#define EACH_ROW(r, f)                                                      \
	for (struct wrep_flock_row * (r) = TAILQ_FIRST(&(f)->rows), *next_; \
	     (r) && (next_ = TAILQ_NEXT(r, link), true); (r) = next_)
#define EACH_FILE(f, t)                                          \
	for (struct wrep_flock_file * (f) = (t)->files, *later_; \
	     (f) && (later_ = (f)->hh.next, true); (f) = later_)

static struct wrep_flock_file *find_file(const struct wrep_flock_table *t, uint64_t id)
{
	struct wrep_flock_file *f;

	HASH_FIND(hh, t->files, &id, sizeof id, f);
	return f;
}

static struct wrep_flock_file *file_of(struct wrep_flock_table *t, uint64_t id)
{
	struct wrep_flock_file *f = find_file(t, id);

	if (f)
		return f;
	f = calloc(1, sizeof *f);
	if (!f)
		abort();
	f->id = id;
	TAILQ_INIT(&f->rows);
	HASH_ADD(hh, t->files, id, sizeof f->id, f);
	if (!f->hh.tbl)
		abort();
	return f;
}

static struct wrep_flock_row *find_row(const struct wrep_flock_file *f, uint64_t node,
				       uint64_t ticket)
{
	EACH_ROW(r, f)
		if (r->key.node == node && r->key.ticket == ticket)
			return r;
	return NULL;
}

static struct wrep_flock_row *add_row(struct wrep_flock_file *f, const struct wrep_flock_row *like)
{
	struct wrep_flock_row *r = malloc(sizeof *r);

	if (!r)
		abort();
	*r = *like;
	r->is_stale = false;
	r->serial = 0;
	TAILQ_INSERT_TAIL(&f->rows, r, link);
	return r;
}

static void remove_row(struct wrep_flock_file *f, struct wrep_flock_row *r)
{
	TAILQ_REMOVE(&f->rows, r, link);
	free(r);
}

static bool blocks(const struct wrep_flock_row *holder, const struct wrep_flock_row *r)
{
	return holder->standing == WREP_FLOCK_HOLDS && (holder->is_exclusive || r->is_exclusive);
}

static bool is_blocked(const struct wrep_flock_file *f, const struct wrep_flock_row *r)
{
	EACH_ROW(holder, f)
		if (blocks(holder, r))
			return true;
	return false;
}

static void grant(struct wrep_flock_table *t, struct wrep_flock_row *r)
{
	r->standing = WREP_FLOCK_HOLDS;
	r->serial = 0;
	t->tell(t->ctx, r, WREP_FLOCK_GRANTED);
}

static void probe_holders(struct wrep_flock_table *t, const struct wrep_flock_file *f,
			  const struct wrep_flock_row *try)
{
	EACH_ROW(holder, f) {
		if (!blocks(holder, try) || holder->serial >= try->serial)
			continue;
		holder->serial = try->serial;
		t->tell(t->ctx, holder, WREP_FLOCK_PROBED);
	}
}

/* Grants what can be granted. Frees `f` if it has no rows. */
static void settle(struct wrep_flock_table *t, struct wrep_flock_file *f)
{
	EACH_ROW(r, f) {
		if (r->standing == WREP_FLOCK_HOLDS || r->is_stale)
			continue;
		if (!t->is_frozen && !is_blocked(f, r))
			grant(t, r);
		else if (r->standing == WREP_FLOCK_TRIES)
			probe_holders(t, f, r);
	}
	if (TAILQ_EMPTY(&f->rows)) {
		HASH_DELETE(hh, t->files, f); // NOLINT(clang-analyzer-*): the table has it
		free(f);
	}
}

void wrep_flock_table_clear(struct wrep_flock_table *t)
{
	EACH_FILE(f, t) {
		EACH_ROW(r, f)
			remove_row(f, r);
		settle(t, f);
	}
}

void wrep_flock_table_ask(struct wrep_flock_table *t, const struct wrep_flock_row *like,
			  uint64_t replaces)
{
	struct wrep_flock_file *f = file_of(t, like->key.file);
	struct wrep_flock_row *old = replaces ? find_row(f, like->key.node, replaces) : NULL;
	/* A lock that was exclusive proves that no holder is missing. */
	const bool goes_first =
		old && old->standing == WREP_FLOCK_HOLDS && (!t->is_frozen || old->is_exclusive);
	struct wrep_flock_row *r;

	if (old)
		remove_row(f, old);
	r = find_row(f, like->key.node, like->key.ticket);
	if (!r)
		r = add_row(f, like);
	r->is_stale = false;
	if (r->standing == WREP_FLOCK_HOLDS || (goes_first && !is_blocked(f, r)))
		grant(t, r);
	else if (r->standing == WREP_FLOCK_TRIES)
		r->serial = ++t->serial;
	settle(t, f);
}

void wrep_flock_table_claim(struct wrep_flock_table *t, const struct wrep_flock_row *like,
			    bool may_add)
{
	struct wrep_flock_file *f = file_of(t, like->key.file);
	struct wrep_flock_row *r = find_row(f, like->key.node, like->key.ticket);

	if (r && r->standing == WREP_FLOCK_HOLDS) {
		r->is_stale = false;
		r->serial = 0; /* a probe may have been lost */
	} else if (!r && may_add && !is_blocked(f, like)) {
		add_row(f, like);
	} else {
		t->tell(t->ctx, like, WREP_FLOCK_DROPPED);
	}
	settle(t, f);
}

void wrep_flock_table_release(struct wrep_flock_table *t, struct wrep_flock_key key)
{
	struct wrep_flock_file *f = find_file(t, key.file);
	struct wrep_flock_row *r = f ? find_row(f, key.node, key.ticket) : NULL;

	if (!r)
		return;
	remove_row(f, r);
	settle(t, f);
}

static void deny(struct wrep_flock_table *t, struct wrep_flock_file *f, struct wrep_flock_row *r)
{
	t->tell(t->ctx, r, WREP_FLOCK_DENIED);
	remove_row(f, r);
}

void wrep_flock_table_kept(struct wrep_flock_table *t, struct wrep_flock_key key, uint64_t serial)
{
	struct wrep_flock_file *f = find_file(t, key.file);
	const struct wrep_flock_row *holder = f ? find_row(f, key.node, key.ticket) : NULL;

	if (!holder || holder->standing != WREP_FLOCK_HOLDS)
		return;
	EACH_ROW(r, f)
		if (r != holder && r->standing == WREP_FLOCK_TRIES && r->serial <= serial &&
		    blocks(holder, r))
			deny(t, f, r);
}

void wrep_flock_table_mark_stale(struct wrep_flock_table *t, uint64_t node)
{
	EACH_FILE(f, t)
		EACH_ROW(r, f)
			r->is_stale |= r->key.node == node;
}

void wrep_flock_table_drop(struct wrep_flock_table *t, uint64_t node, bool all)
{
	EACH_FILE(f, t) {
		EACH_ROW(r, f) {
			if (r->key.node != node || !(all || r->is_stale))
				continue;
			if (all)
				t->tell(t->ctx, r, WREP_FLOCK_DROPPED);
			remove_row(f, r);
		}
		settle(t, f);
	}
}

void wrep_flock_table_thaw(struct wrep_flock_table *t)
{
	t->is_frozen = false;
	EACH_FILE(f, t)
		settle(t, f);
}

void wrep_flock_table_tick(struct wrep_flock_table *t, uint64_t now_ms)
{
	EACH_FILE(f, t)
		EACH_ROW(r, f)
			if (r->standing == WREP_FLOCK_TRIES &&
			    now_ms >= r->since_ms + WREP_FLOCK_PROBE_MS && is_blocked(f, r))
				deny(t, f, r);
}

void wrep_flock_table_each(const struct wrep_flock_table *t,
			   void (*each)(void *arg, const struct wrep_flock_row *row), void *arg)
{
	EACH_FILE(f, t)
		EACH_ROW(r, f)
			each(arg, r);
}
