/* A request arrives at a name or a file, and first catches up with the cluster. reads.h declares the functions that the
 * host calls.
 *
 *	1. raftlog delivers everything that was committed before the request (rlog_sync()).
 *	2. The applier carries out the name changes of other nodes among that.
 *	3. The applier brings the one file up to date. A database that applications have open is skipped: its commits
 *	   have waited for this node already, and one of its readers may hold up the applier for minutes.
 *
 * A step with nothing to do costs no change of thread. A step that cannot finish is given up: the node declares itself
 * stale, and the request is served with what the node has.
 */
#ifndef WALREPL_FRESH_ARRIVAL_H
#define WALREPL_FRESH_ARRIVAL_H

#include "base/wrep.h"

struct wrep_fresh;

/* Catches up with `subject` (confirmations.h), one with WREP_SUBJECT_NAMES, as of the committed entry `index`. Returns and ends
 * like wrep_catch_up(). No lock held. */
int wrep_arrival_at_index(struct wrep *w, uint64_t index, uint64_t subject, struct wrep_op *op);

/* Does a request of an application wait for the node to catch up? [any thread, any lock] */
bool wrep_arrivals_hold_up_requests(const struct wrep *w);
/* Counts a request that asks for its own read index in (1) or out (-1) of those waiting to catch up. [any thread, any lock] */
void wrep_arrivals_count_request(struct wrep *w, int change);

/* Gives up on what has waited too long for the applier. No lock held. */
void wrep_arrivals_tick(struct wrep_fresh *f);

#endif
