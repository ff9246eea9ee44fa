/* Files of databases made durable. */
#ifndef WALREPL_DB_SYNC_H
#define WALREPL_DB_SYNC_H

#include "db/db.h"

/* The files of a database that are to be synced. */
struct wrep_synced {
	struct wrep_file *files[2];   /* the database's, and its -wal or NULL; references */
	struct wrep_backlog *backlog; /* a reference, or NULL */
};
/* Of a database that is held; the hold passes to `s`. db->lock held. */
void wrep_synced_take(struct wrep_db *db, struct wrep_synced *s, bool wal) REQUIRES(db->lock);
void wrep_synced_drop(struct wrep_db *db, struct wrep_synced *s); /* no lock held */
/* Make them durable. 0, or -errno: the node stops. No lock held. */
int wrep_db_sync(struct wrep_db *db, const struct wrep_synced *s);
/* Starts writing a small file to the disk, and does not wait. Call it for several files before syncing the first: the disk
 * then gets them together, and the file system commits one transaction for all. Large files are left to the sync. */
void wrep_sync_start(int fd);
/* Lets the next trim sync all idle files with one call, if there are many. [any thread] */
void wrep_unsynced_expect_bulk(struct wrep *w);
/* Syncs and closes some of the idle files, if wrep_unsynced_many(). [snapshotter] */
void wrep_unsynced_trim(struct wrep *w);

/* A sync failed, errno says why: the node stops. Returns -errno. */
int wrep_db_sync_failed(struct wrep_db *db);

#endif
