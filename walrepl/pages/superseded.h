/* The hashes that a database's pages had in earlier versions, for as long as its file may hold such a version.
 *
 * Pure: no thread, no lock, no file. All zero is an empty history, which holds no memory. A superseded page costs 22 to 43 bytes.
 */
#ifndef WALREPL_PAGES_SUPERSEDED_H
#define WALREPL_PAGES_SUPERSEDED_H

#include "pages/pagesum.h"

/* A hash table from numbers that are not 0 to numbers. All zero is an empty one. */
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

struct wrep_superseded {
	uint64_t first, last; /* it knows the pages of these versions, and of all between */
	/* The last version in which a page had some content, by the hash of that; by its number if it was never written. */
	struct wrep_numbers contents;
	/* The last version of some size before the database grew. Both numbers ascend. */
	struct wrep_former_size {
		uint64_t version;
		uint32_t page_count;
	} * sizes;
	size_t first_size, size_count, size_capacity; /* those before `first_size` are forgotten */
};

/* A commit that keeps the page size, and leaves `page_count` pages. */
struct wrep_superseding {
	uint64_t base_version;
	uint32_t page_count, change_count;
	const struct wrep_page_change *changes;
};

/* Notes what the commit supersedes, before it is applied to `sum`. If its base is not the last version, or memory is short,
 * the history begins again. */
void wrep_superseded_add(struct wrep_superseded *s, const struct wrep_pagesum *sum,
			 const struct wrep_superseding *commit);
/* Forgets the versions before `version`. */
void wrep_superseded_retire(struct wrep_superseded *s, uint64_t version);
void wrep_superseded_clear(struct wrep_superseded *s);

/* Has a commit replaced a page with this hash since the first known version? */
bool wrep_superseded_has(const struct wrep_superseded *s, uint64_t hash);
/* Was this page of the last version unwritten, or beyond the end, in an earlier known one? */
bool wrep_superseded_lacks(const struct wrep_superseded *s, uint32_t pgno);

#endif
