/* See superseded.h. */
#include "pages/superseded.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include "base/array.h"

#define SLOTS_MIN 16

/* The slot of `key`, or the free one where it belongs. */
static struct wrep_number *slot_of(const struct wrep_numbers *t, uint64_t key)
{
	size_t at = (size_t)(key * UINT64_C(0x9e3779b97f4a7c15) >> 32) & (t->capacity - 1);

	while (t->slots[at].key && t->slots[at].key != key)
		at = (at + 1) & (t->capacity - 1);
	return &t->slots[at];
}

const uint64_t *wrep_numbers_find(const struct wrep_numbers *t, uint64_t key)
{
	const struct wrep_number *slot = t->count ? slot_of(t, key) : NULL;

	return slot && slot->key ? &slot->value : NULL;
}

static int rebuild(struct wrep_numbers *t, uint64_t least)
{
	struct wrep_numbers next = {.capacity = SLOTS_MIN};

	for (size_t i = 0; i < t->capacity; i++)
		next.count += t->slots[i].key && t->slots[i].value >= least;
	while (next.capacity < 2 * next.count)
		next.capacity *= 2;
	next.slots = calloc(next.capacity, sizeof *next.slots);
	if (!next.slots)
		return -ENOMEM;
	for (size_t i = 0; i < t->capacity; i++)
		if (t->slots[i].key && t->slots[i].value >= least)
			*slot_of(&next, t->slots[i].key) = t->slots[i];
	free(t->slots);
	*t = next;
	return 0;
}

int wrep_numbers_set(struct wrep_numbers *t, uint64_t key, uint64_t value, uint64_t least)
{
	struct wrep_number *slot;

	if (t->count >= t->capacity / 4 * 3 && rebuild(t, least))
		return -ENOMEM;
	slot = slot_of(t, key);
	t->count += !slot->key;
	*slot = (struct wrep_number){key, value};
	return 0;
}

void wrep_numbers_clear(struct wrep_numbers *t)
{
	free(t->slots);
	memset(t, 0, sizeof *t);
}

void wrep_superseded_clear(struct wrep_superseded *s)
{
	wrep_numbers_clear(&s->contents);
	free(s->sizes);
	memset(s, 0, sizeof *s);
}

static int add_size(struct wrep_superseded *s, uint64_t version, uint32_t page_count)
{
	while (s->size_count > s->first_size &&
	       s->sizes[s->size_count - 1].page_count >= page_count)
		s->size_count--;
	if (wrep_array_reserve(&s->sizes, &s->size_capacity, s->size_count + 1, sizeof *s->sizes))
		return -ENOMEM;
	s->sizes[s->size_count++] = (struct wrep_former_size){version, page_count};
	return 0;
}

void wrep_superseded_add(struct wrep_superseded *s, const struct wrep_pagesum *sum,
			 const struct wrep_superseding *commit)
{
	const uint64_t version = commit->base_version;
	int rc = 0;

	if (s->last != version) {
		wrep_superseded_clear(s);
		s->first = version;
	}
	s->last = version + 1;
	if (commit->page_count > sum->page_count)
		rc = add_size(s, version, sum->page_count);
	for (uint32_t i = 0; i < commit->change_count && !rc; i++) {
		const uint32_t pgno = commit->changes[i].pgno;

		if (pgno <= sum->page_count)
			rc = wrep_numbers_set(&s->contents,
					      sum->hash[pgno - 1] ? sum->hash[pgno - 1] : pgno,
					      version, s->first);
	}
	if (rc)
		wrep_superseded_clear(s);
}

void wrep_superseded_retire(struct wrep_superseded *s, uint64_t version)
{
	if (version >= s->last) {
		wrep_superseded_clear(s);
		return;
	}
	if (version > s->first)
		s->first = version;
	while (s->first_size < s->size_count && s->sizes[s->first_size].version < version)
		s->first_size++;
	if (s->first_size > s->size_count / 2) {
		s->size_count -= s->first_size;
		memmove(s->sizes, s->sizes + s->first_size, s->size_count * sizeof *s->sizes);
		s->first_size = 0;
	}
}

bool wrep_superseded_has(const struct wrep_superseded *s, uint64_t hash)
{
	const uint64_t *version = wrep_numbers_find(&s->contents, hash);

	return version && *version >= s->first;
}

bool wrep_superseded_lacks(const struct wrep_superseded *s, uint32_t pgno)
{
	return (s->first_size < s->size_count && pgno > s->sizes[s->first_size].page_count) ||
	       wrep_superseded_has(s, pgno);
}
