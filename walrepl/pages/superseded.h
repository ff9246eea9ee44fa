/* The hashes that a database's pages had in earlier versions, for as long as its file may hold such a version.
 *
 * Pure: no thread, no lock, no file. All zero is an empty history, which holds no memory. A superseded page costs 22 to 43 bytes,
 * and twice that if it is cut off.
 */
#ifndef WALREPL_PAGES_SUPERSEDED_H
#define WALREPL_PAGES_SUPERSEDED_H

#include "pages/numbers.h"
#include "pages/pagesum.h"

struct wrep_superseded {
	uint64_t first, last; /* it knows the pages of these versions, and of all between */
	/* The last version in which a page had some content, by the hash of that; by its number if it was never written.
	 * The last version before it was cut off, by a key of its own. */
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
 * the history begins again. If `sum` has no hashes, the changed pages count as unwritten before, and cuts are not noted. */
void wrep_superseded_add(struct wrep_superseded *s, const struct wrep_pagesum *sum,
			 const struct wrep_superseding *commit);
/* Forgets the versions before `version`. */
void wrep_superseded_retire(struct wrep_superseded *s, uint64_t version);
void wrep_superseded_clear(struct wrep_superseded *s);

/* Has a commit replaced a page with this hash since the first known version? */
bool wrep_superseded_has(const struct wrep_superseded *s, uint64_t hash);
/* Has a commit cut this page off since then? */
bool wrep_superseded_has_cut(const struct wrep_superseded *s, uint32_t pgno);
/* Was this page of the last version unwritten, or beyond the end, in an earlier known one? */
bool wrep_superseded_lacks(const struct wrep_superseded *s, uint32_t pgno);

#endif
