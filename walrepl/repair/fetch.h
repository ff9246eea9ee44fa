/* The receiving side of a snapshot transfer: this node's files are replaced by the leader's. */
#ifndef WALREPL_REPAIR_FETCH_H
#define WALREPL_REPAIR_FETCH_H

#include "base/wrep.h"

struct wrep_db;

/* This node's files are unfit, for the reason given: no entry is delivered any more, and the applier
 * gets them from the leader. `db`: whose file is damaged, or NULL. Where no other node has a copy, that
 * database alone is taken out of service. `reason` NULL: wrep_damagef() has told of the damage to `db`. No
 * lock held. [any thread] */
void wrep_fetch_wanted(struct wrep *w, const char *reason, struct wrep_db *db);
/* Node `leader` reports, perhaps repeatedly, that it leads and that its Raft log no longer holds the entries that this
 * node lacks. Does not wait. [any thread] */
void wrep_fetch_offered(struct wrep *w, uint64_t leader);
void wrep_fetch_stop(struct wrep *w); /* the node is closing: ends it, and waits */
bool wrep_fetch_marked(struct wrep *w);
/* A snapshot has the files that the transfer kept: removes the mark, and lets the node serve. 0 or -errno. [snapshotter] */
int wrep_fetch_synced(struct wrep *w);

/* The state of this folder. 0 or -ENOMEM. */
int wrep_repair_new(struct wrep *w);
void wrep_repair_free(struct wrep *w);

#endif
