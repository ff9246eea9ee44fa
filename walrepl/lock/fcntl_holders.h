/* Notes who is in whose way, for include/lock_holders.h. No decision about a lock depends on that. */
#ifndef WALREPL_LOCK_FCNTL_HOLDERS_H
#define WALREPL_LOCK_FCNTL_HOLDERS_H

#include "lock/fcntl_state.h"

/* Marks the locks on the file that keep an application on another node from a lock of `type` on `bytes`. */
void wrep_holders_block(struct wrep *w, uint64_t number, int type, struct wrep_bytes bytes)
	REQUIRES(w->locks->lock);
/* The same for a call on this node. */
void wrep_holders_block_call(struct wrep *w, const struct wrep_lock_request *r)
	REQUIRES(w->locks->lock);

/* Counts the wait of an attempt that has ended with `result`. [no lock held] */
void wrep_lock_waits_note(struct wrep *w, const struct wrep_lock_request *r, int result);

#endif
