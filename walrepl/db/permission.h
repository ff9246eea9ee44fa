/* May applications of this node write a file's content? The node must be allowed to write (base/phase.h). Where it
 * delegates, it must also hold the file's delegation. Any thread, under any lock of walrepl. */
#ifndef WALREPL_DB_PERMISSION_H
#define WALREPL_DB_PERMISSION_H

#include "db/db.h"

/* May a transaction begin? */
bool wrep_db_may_begin(const struct wrep_db *db);
/* May a transaction that has begun go on? True also while the delegation is recalled. */
bool wrep_db_may_go_on(const struct wrep_db *db);
/* May the database be without its write fence while applications have it open? Never on a read-only mount: readers
 * cannot make a -wal and a -shm there, so they need those of the daemon's connection. */
bool wrep_db_needs_no_fence(const struct wrep_db *db);

/* Asks for the file's delegation, if this node delegates, for a request that cannot write now.
 * Returns -EROFS, on which the host repeats the request. */
int wrep_delegation_ask(const struct wrep_db *db);

/* The other nodes that have the database open and want fresh reads: stores their IDs and returns their
 * number. Where this node does not know them, these are all members that it is connected to. */
unsigned wrep_delegation_readers(const struct wrep_db *db, uint64_t out[RLOG_MEMBERS_MAX])
	REQUIRES(db->lock);

/* WREP_USE_* (delegation/claims.h) of an open with these flags. */
unsigned wrep_db_use(const struct wrep_db *db, int flags) REQUIRES(db->lock);

#endif
