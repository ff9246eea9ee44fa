/* Fresh reads: what has returned on one node shows on every node that is in touch with the leader.
 *
 * There are two ways. What the kernel uses without asking the daemon is *pushed*: the writer's answer waits (gate.h)
 * until the other nodes confirm the change (reader.h). That covers open databases, and the names of databases and
 * directories. Everything else is *pulled*: the reader's request catches up first (arrival.h). That is needless in a
 * directory that the node watches (watcher.h). A node on which any of this fails is stale (stale.h).
 *
 * This header connects the folder to the replica.
 */
#ifndef WALREPL_FRESH_FRESH_H
#define WALREPL_FRESH_FRESH_H

#include "base/wrep.h"

int wrep_fresh_new(struct wrep *w);	/* 0 or -ENOMEM */
void wrep_fresh_opened(struct wrep *w); /* w->log is set */
void wrep_fresh_stop(
	struct wrep *w); /* raftlog has stopped: no answer waits for a reader any more */
void wrep_fresh_free(struct wrep *w);

/* Pass raftlog's callbacks `view`, `tick` and `told` on to the parts of fresh reads. The last returns false for a note of
 * another folder. */
void wrep_fresh_viewed(struct wrep *w, const struct rlog_view *view);
void wrep_fresh_tick(struct wrep *w);
bool wrep_fresh_told(struct wrep *w, uint64_t from, const struct rlog_note *bytes);

#endif
