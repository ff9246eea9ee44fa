/* fcntl locks on regular files hold across the cluster. The lock table (locks.h) decides the ranges within this node. For each
 * owner in that table, the node holds a lease that is at least as strong as the owner's strongest lock, by the rules of
 * flocks.h. Locks on different nodes therefore conflict as if each covered the whole file.
 *
 * Any thread may call these functions, holding no lock.
 */
#ifndef WALREPL_LEASES_H
#define WALREPL_LEASES_H

#include "locks.h"

/* Takes the place of wrep_lock(), and has these further errors:
 *   -EDEADLK  a program on another node also waits to raise its read lock
 *   -EIO      the owner's lease is lost, or its writes could not be committed; an unlock has taken effect nevertheless
 *   -ENOLCK, -EROFS  as of wrep_flock() */
int wrep_lease_lock(struct wrep *w, struct wrep_lock_request *r, struct wrep_op *op);
/* Takes the place of wrep_lock_end(). */
void wrep_lease_end(struct wrep *w, struct wrep_lock_request *r);
/* After wrep_locks_close() and wrep_locks_release(): gives back the file's leases that are no longer needed. Waits for nothing. */
void wrep_leases_trim(struct wrep *w, uint64_t number);
/* May the call end or lower a lease? The host then first commits what the caller has stored into shared mappings. */
bool wrep_lease_may_weaken(struct wrep *w, const struct wrep_lock_request *r);
/* The same for a close of file `number` by `owner`, which may also end the OFD locks of its handle. */
bool wrep_lease_may_close(struct wrep *w, uint64_t number, const struct wrep_lock_owner *owner);

#endif
