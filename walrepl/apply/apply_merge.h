/* Consecutive transactions of one database become one, which has the last image of each page. Pure. */
#ifndef WALREPL_APPLY_APPLY_MERGE_H
#define WALREPL_APPLY_APPLY_MERGE_H

#include "apply/apply.h"

/* Can `next` be merged with the transaction before it? Both have their images in memory. */
bool wrep_merge_allows(const struct wrep_gathered *before, const struct wrep_gathered *next);

/* Merges `count` transactions, oldest first. `out` points to their images, and is freed by wrep_gathered_free().
 * 0 or -ENOMEM. */
int wrep_merge(const struct wrep_gathered *const *parts, unsigned count, struct wrep_gathered *out);

#endif
