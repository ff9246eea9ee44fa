/* See numbers.h. */
#include "pages/numbers.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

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
