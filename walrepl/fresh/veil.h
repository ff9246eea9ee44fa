/* Strict reads where the kernel keeps the locks: the daemon *veils* the open databases while its node is stale.
 *
 * SQLite begins a read without a request there, so no request can be made to wait. Instead the daemon's connection keeps new readers
 * out (wrep_conn_veil()), and applies commits behind the veil. Readers that have begun go on.
 *
 * A writer stops waiting for this node when its read lease has ended (stale.h). So the veils come first: shortly before the lease
 * runs out, and before the node tells the leader that it has given one up. The applier sees to them between its jobs.
 *
 * With cluster locks only one kind of read begins without a request: that of a connection whose process has the read lock already.
 * So the node owes veils only while an application reads. In WAL mode it veils the header of a wal-index in which an application
 * has a read mark. The other connections then ask for the locks of a recovery, which the daemon refuses, and SQLite tries again.
 *
 * A reload drains pools in the same way (carried.h). Otherwise the functions do nothing without strict reads.
 */
#ifndef WALREPL_FRESH_VEIL_H
#define WALREPL_FRESH_VEIL_H

#include "db/db.h"

/* Veils or unveils all open databases, as the node's state requires. Sets `*has_lifted` if a veil has gone. Returns the
 * milliseconds until the next call is due, or -1. [applier, no lock held] */
int wrep_veils_settle(struct wrep *w, bool *has_lifted);
/* Wakes the applier if the node has lost its lease before the time, and owes veils. [raftlog's thread, no lock held] */
void wrep_veils_tick(struct wrep *w);
/* With kernel locks, veils a database at once if the node's state requires it, before an application can read it. [applier, no lock held] */
void wrep_veil_if_due(struct wrep_db *db);
/* Veils a database that is about to be shut (reader.h), for as long as it is. [applier, no lock held] */
void wrep_veil_to_shut(struct wrep_db *db);
/* As wrep_locks_of(), where the kernel keeps the locks. It finds only SQLite's, on databases with a rollback journal. Slow.
 * [any thread, no lock but wrep->paths] */
size_t wrep_kernel_locks_of(struct wrep *w, pid_t process, uint64_t *numbers, size_t room);

#endif
