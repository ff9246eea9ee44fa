/* A change of this node is *in doubt* if nobody waits for it, but it may still be committed: its outcome is unknown, or an
 * earlier process has submitted it. While there may be one, the node tells nobody that its changes have ended (watcher.h).
 *
 * A read index decides such changes of earlier processes and terms. For those of this term, the node commits an entry without
 * effect, which none of them can follow.
 */
#ifndef WALREPL_FRESH_IN_DOUBT_H
#define WALREPL_FRESH_IN_DOUBT_H

#include "base/wrep.h"

int wrep_in_doubt_new(struct wrep *w); /* 0 or -ENOMEM; at first, changes count as in doubt */
void wrep_in_doubt_free(struct wrep *w);

/* Counts a change in doubt, whose entry was last sent in `term`. [one thread at a time, any lock] */
void wrep_in_doubt_add(struct wrep *w, uint64_t term);
/* May any change be in doubt? [any thread, any lock] */
bool wrep_in_doubt_may_exist(const struct wrep *w);

/* ---- raftlog's thread ---- */

void wrep_in_doubt_viewed(struct wrep *w, const struct rlog_view *view);
void wrep_in_doubt_tick(struct wrep *w);
/* Is `req`, which is being delivered and may be NULL, the entry without effect? Then the changes before it are decided. */
bool wrep_in_doubt_delivered(struct wrep *w, const struct rlog_request *req);

#endif
