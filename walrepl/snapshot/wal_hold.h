/* A -wal that the manifest in force needs, and the requests that wait for it. */
#ifndef WALREPL_SNAPSHOT_WAL_HOLD_H
#define WALREPL_SNAPSHOT_WAL_HOLD_H

#include "db/db.h"
#include "guarded.h"

/* The manifest that is being made counts on the -wal. db->lock held, and since wrep_wal_wait_reset(), which lets go
 * of it meanwhile. */
void wrep_wal_wait_reset(struct wrep_db *db) REQUIRES(db->lock);
void wrep_wal_hold(struct wrep_db *db) REQUIRES(db->lock);
/* There is no -wal any more. */
void wrep_wal_unhold(struct wrep_db *db) REQUIRES(db->lock);
/* SQLite is about to start the -wal over, or to remove it, or may be: until the counterpart no manifest will count
 * on it. False: the one in force does, so it may not. [applier] */
bool wrep_wal_begin_reset(struct wrep_db *db) EXCLUDES(db->lock);
void wrep_wal_end_reset(struct wrep_db *db) EXCLUDES(db->lock); /* also after false */
/* Another manifest is in force: what lies beside the database file and is not needed by that may go, the -wal among it.
 * wrep_current_manifest_lock() held. */
void wrep_wal_hold_end(struct wrep_db *db);
/* The manifest no longer counts on the -wal of `db`, and its file is durable with all that the -wal
 * held. 0, -EBUSY (the file does not hold all of it), -errno. Blocks on the disk. db->lock not held;
 * not on raftlog's thread nor on one that serves requests. */
int wrep_wal_release(struct wrep_db *db);

/* Serves the first request that waits for a -wal (txn/postponed.h). False: there is none. No lock held. [snapshotter] */
bool wrep_wal_requests_serve(struct wrep *w);

#endif
