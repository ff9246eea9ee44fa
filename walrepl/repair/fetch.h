/* The receiving side of a snapshot transfer: this node's files are replaced by the leader's. */
#ifndef WALREPL_REPAIR_FETCH_H
#define WALREPL_REPAIR_FETCH_H

#include "base/wrep.h"

struct wrep_db;

/* Requests a snapshot transfer, because this node's files are unfit: no entry is delivered any
 * more, and the applier gets them from the leader. `db`: whose file is damaged, or NULL. Where no
 * other node votes, that database alone is taken out of service. `reason` NULL: wrep_damagef()
 * has told of the damage to `db`. No lock held. [any thread] */
void wrep_fetch_wanted(struct wrep *w, const char *reason, struct wrep_db *db);
/* Starts a transfer if node `leader` answers. It has reported, perhaps repeatedly, that it leads and that its
 * Raft log no longer holds the entries that this node lacks. Does not wait. [any thread] */
void wrep_fetch_offered(struct wrep *w, uint64_t leader);
void wrep_fetch_stop(struct wrep *w); /* the node is closing: ends it, and waits */
bool wrep_fetch_marked(struct wrep *w);
/* Removes the transfer's mark and lets the node serve, once a snapshot has the kept files. 0 or -errno. [snapshotter] */
int wrep_fetch_synced(struct wrep *w);

/* Makes the state of this folder. 0 or -ENOMEM. */
int wrep_repair_new(struct wrep *w);
void wrep_repair_free(struct wrep *w);

#endif
