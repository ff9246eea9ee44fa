/* The daemon's own connection to a database. [applier, no lock held] */
#ifndef WALREPL_DB_ATTACH_H
#define WALREPL_DB_ATTACH_H

#include "db/db.h"

/* Its next connection takes the writers' lock over that is held by the mounted descriptor `fd`; -1: none.
 * wrep_db_unreserve() must follow. [applier] */
void wrep_db_reserved(struct wrep_db *db, int fd) REQUIRES(db->lock);
/* Closes that descriptor if no connection has taken it. The close may send a request that needs the lock. */
void wrep_db_unreserve(struct wrep_db *db) EXCLUDES(db->lock);
/* Make the connection, if there is none. 0 or -errno. */
int wrep_db_attach(struct wrep_db *db);
/* Asserts that the change is allowed. */
void wrep_db_set_fence(struct wrep_db *db, enum wrep_fence fence) REQUIRES(db->lock);
/* Its connection holds the writers' lock from now on, or is about to let go of it. What the daemon writes behind it,
 * it writes behind the capture's back. db->lock held. */
void wrep_db_fence(struct wrep_db *db) REQUIRES(db->lock);
void wrep_db_unfence(struct wrep_db *db) REQUIRES(db->lock);
/* Let the writers of a database in; its connection goes. */
void wrep_db_detach(struct wrep_db *db);

/* Are reads strict although the kernel keeps the locks? See fresh/veil.h. [any thread] */
static inline bool wrep_needs_veils(const struct wrep *w)
{
	return w->config.strict_reads && !w->config.cluster_locks;
}
/* As wrep_conn_apply_wal(), and notes the frames (held.h). */
int wrep_db_append(struct wrep_db *db, const struct wrep_conn_txn *txn);
/* As wrep_conn_checkpoint(). What is copied into the database file is not on the disk yet. */
int wrep_db_checkpoint(struct wrep_db *db, bool all, uint32_t *frames, uint32_t *copied);
/* Drop what the kernel keeps of the database's file of `kind`: as struct wrep_host's `invalidate`. */
void wrep_db_invalidate(struct wrep_db *db, enum wrep_kind kind, uint64_t off, uint64_t len);
/* Makes the kernel forget the database's attributes after its -wal has lost its content, because it now shows the time of
 * its last commit. [any thread, holding no lock] */
void wrep_db_wal_emptied(struct wrep_db *db);
/* Does this node lead, and is the fence open? db->lock held. */
bool wrep_db_may_write(const struct wrep_db *db) REQUIRES(db->lock);

#endif
