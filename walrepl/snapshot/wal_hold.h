/* A -wal that the manifest in force needs. */
#ifndef WALREPL_SNAPSHOT_WAL_HOLD_H
#define WALREPL_SNAPSHOT_WAL_HOLD_H

#include "db/db.h"
#include "guarded.h"

/* Takes db->lock once the -wal is neither being reset nor being released. If the -wal is held, that needs the lock of the
 * manifest too; the result tells wrep_wal_unlock(). [snapshotter] */
bool wrep_wal_lock(struct wrep_db *db) ACQUIRES(db->lock);
void wrep_wal_unlock(struct wrep_db *db, bool with_manifest) RELEASES(db->lock);
/* The manifest that is being made counts on the -wal. Under wrep_wal_lock(). */
void wrep_wal_hold(struct wrep_db *db) REQUIRES(db->lock);
/* There is no -wal any more. */
void wrep_wal_unhold(struct wrep_db *db) REQUIRES(db->lock);
/* SQLite is about to start the -wal over, or to remove it, or may be: until the counterpart no manifest will count
 * on it. False: the one in force does, so it may not. [applier] */
bool wrep_wal_begin_reset(struct wrep_db *db) EXCLUDES(db->lock);
void wrep_wal_end_reset(struct wrep_db *db) EXCLUDES(db->lock); /* also after false */
/* Another manifest is in force: what lies beside the database file and is not needed by that may go, the -wal among it.
 * No lock held. [snapshotter, before it ends the draft] */
void wrep_wal_hold_end(struct wrep_db *db);
/* The manifest no longer counts on the -wal of `db`, and its file is durable with all that the -wal
 * held. 0, -EBUSY (the file does not hold all of it), -errno. Blocks on the disk. db->lock not held;
 * not on raftlog's thread nor on one that serves requests. */
int wrep_wal_release(struct wrep_db *db);

#endif
