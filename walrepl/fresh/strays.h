/* A *stray* is a change of this node that nobody waits for, but that may still be committed: its outcome is unknown, or an
 * earlier process has submitted it. While there may be one, the node tells nobody that its changes have ended (watcher.h).
 *
 * A read index decides the strays of earlier processes and terms. For those of this term, the node commits an entry without
 * effect, which none of them can follow.
 */
#ifndef WALREPL_FRESH_STRAYS_H
#define WALREPL_FRESH_STRAYS_H

#include "base/wrep.h"

int wrep_strays_new(struct wrep *w); /* 0 or -ENOMEM; there may be strays at first */
void wrep_strays_free(struct wrep *w);

/* Counts a stray, whose entry was last sent in `term`. [one thread at a time, any lock] */
void wrep_strays_add(struct wrep *w, uint64_t term);
/* Is any stray undecided? [any thread, any lock] */
bool wrep_strays_may_exist(const struct wrep *w);

/* ---- raftlog's thread ---- */

void wrep_strays_viewed(struct wrep *w, const struct rlog_view *view);
void wrep_strays_tick(struct wrep *w);
/* Is `req`, which is being delivered and may be NULL, the entry without effect? Then the strays before it are decided. */
bool wrep_strays_delivered(struct wrep *w, const struct rlog_request *req);

#endif
