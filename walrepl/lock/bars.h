/* Bars across nodes: in the mode `all`, SQLite's SHARED and EXCLUSIVE locks exclude each other as on one disk.
 *
 * A reader asks nobody. A call for EXCLUSIVE first *bars* the other nodes that have the database open. Like PENDING, a bar admits
 * no new reader, and lasts until the writer unlocks. The call succeeds once each of those nodes has answered that it has no
 * reader, or is known to have no read lease. A node that opens the database meanwhile gets the bar through the leader, ahead of
 * the answer to its open.
 *
 * Either side waits for the other's lock for WREP_BAR_PATIENCE_MS. It fails only on the other node's word that the lock was held
 * during the call, so each SQLITE_BUSY is one that a disk could have given.
 *
 * A bar lapses after the length of a read lease, unless its node renews it. For that the node needs its own lease, and the
 * delegation. No commit depends on a bar: the fence and the confirmations (fresh/reader.h) hold without it.
 */
#ifndef WALREPL_LOCK_BARS_H
#define WALREPL_LOCK_BARS_H

#include "lock/fcntl_state.h"

#define WREP_BAR_PATIENCE_MS 200

/* Is the call an application's for SQLite's EXCLUSIVE lock on `db`, in a cluster whose nodes bar each other? [no lock held] */
bool wrep_bar_is_needed(struct wrep_db *db, const struct wrep_lock_request *r);
/* Bars the other nodes for such a call, which must be listed. True: it cannot have its lock yet, and `is_refused` is set if a
 * reader stays. [no lock held] */
bool wrep_bar_awaits_readers(struct wrep_db *db, struct wrep_lock_request *r);

/* Does another node's bar keep the call from beginning a read of `db`, whose files show the version `shown`? Sets `is_refused`
 * if the bar stays, or if its writer waits for the caller, who asks for RESERVED. */
bool wrep_bar_keeps_out(const struct wrep_db *db, struct wrep_lock_request *r, uint64_t shown)
	REQUIRES(db->w->locks->lock);

/* Lifts a bar that is no longer needed, and answers a writer that waits. Call it after an application's locks on the file have
 * changed, or its call has failed. [no lock held] */
void wrep_bars_review(struct wrep *w, uint64_t number);

/* Renews this node's bars, and forgets those that have lapsed. [raftlog's thread, with no lock held] */
void wrep_bars_tick(struct wrep *w);
/* Looks at each note, before the delegations do. True: it is about bars. [raftlog's thread, with no lock held] */
bool wrep_bars_told(struct wrep *w, uint64_t from, const struct rlog_note *bytes);

int wrep_bars_new(struct wrep *w); /* 0 or -ENOMEM */
void wrep_bars_free(struct wrep *w);

#endif
