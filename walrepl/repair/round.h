/* Repairs damaged files one by one, as mender.h describes. A *round* is one pass over them: it keeps the connections to the
 * members, and knows which of those have timed out. mender.c decides which file comes when. No lock held. [mender] */
#ifndef WALREPL_REPAIR_ROUND_H
#define WALREPL_REPAIR_ROUND_H

#include "base/wrep.h"

struct wrep_round;

struct wrep_round *wrep_round_new(struct wrep *w); /* NULL: out of memory */
void wrep_round_free(struct wrep_round *round);

/* Repairs the file if it is damaged; an unrepaired one only if `retries`. Returns whether it stays damaged, or one that
 * has interrupted its repair. */
bool wrep_round_mend(struct wrep_round *round, struct wrep_db *db, bool retries);

/* As wrep_round_new(), for a read on any thread. It gives each member a second. NULL also while another read has a round. */
struct wrep_round *wrep_round_for_read(struct wrep *w);
/* Asks the members for a page of `size` bytes that has `hash`. Returns it, until the round's next question; or NULL. */
const uint8_t *wrep_round_fetch(struct wrep_round *round, struct wrep_db *db, uint32_t pgno,
				uint32_t size, uint64_t hash);

/* Is it a database that this node cannot repair for a reason of its own? */
bool wrep_db_needs_other_leader(struct wrep_db *db);

#endif
