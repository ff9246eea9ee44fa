/* Super-journals: the files by which SQLite commits a transaction over several databases.
 *
 * They are local files (local/local.h) that live from the commit of a transaction to its end. Those that are left when nobody can
 * roll back by them any more are removed. Any thread may call these functions, with no lock held unless one is named.
 */
#ifndef WALREPL_SUPER_H
#define WALREPL_SUPER_H

#include "db/db.h"
#include "guarded.h"

/* Creates a super-journal, as wrep_create(). `db`: the database it is named after, or NULL. */
int wrep_super_create(struct wrep *w, struct wrep_db *db, const char *name,
		      const struct wrep_new_file *as, struct wrep_op *op);

/* Removes a super-journal, which commits its transaction. Returns as wrep_unlink(). */
int wrep_super_unlink(struct wrep_file *f, struct wrep_op *op);

/* Removes the super-journal `path`, if it is of this mount and no -journal names it. Call it when a
 * -journal that named it is gone, and its writer too. */
void wrep_super_orphaned(struct wrep *w, const char *path);

/* Admits an application's end of the transaction's -journal. 0: it may commit the overlay. WREP_PENDING or -errno: it
 * would commit one part of a transaction over several databases, and fails. wrep_txn_unlock() is to follow. */
int wrep_super_admit_end(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

/* Prepares a write of `len` bytes at `off` of the -journal. If that begins a transaction, removes a
 * super-journal's name that a dead writer has left there. 0 or -errno. */
int wrep_super_admit_write(struct wrep_db *db, size_t len, uint64_t off, struct wrep_op *op)
	REQUIRES(db->lock);

/* Checks bytes that were just written to the -journal. 0 or -errno. If they name a super-journal outside this
 * mount, and no sync will follow that could report a refused commit, they are cut off again with -EIO. */
int wrep_super_check_written(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
	REQUIRES(db->lock);

/* At a sync of the database, commits a transaction whose super-journal lies outside this mount,
 * because no later call could report a failure. Returns as wrep_commit_overlay(). */
int wrep_super_sync(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

#endif
