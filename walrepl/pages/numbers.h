/* A hash table from numbers that are not 0 to numbers. All zero is an empty one. */
#ifndef WALREPL_PAGES_NUMBERS_H
#define WALREPL_PAGES_NUMBERS_H

#include <stddef.h>
#include <stdint.h>

struct wrep_numbers {
	struct wrep_number {
		uint64_t key, value;
	} * slots;
	size_t count, capacity;
};

/* The value of `key`, or NULL. */
const uint64_t *wrep_numbers_find(const struct wrep_numbers *t, uint64_t key);
/* Sets the value of `key`. A table that has to grow drops the keys whose value is below `least`. 0 or -ENOMEM. */
int wrep_numbers_set(struct wrep_numbers *t, uint64_t key, uint64_t value, uint64_t least);
void wrep_numbers_clear(struct wrep_numbers *t);

#endif
