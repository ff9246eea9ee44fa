/* Super-journals: the files by which SQLite commits a transaction over several databases.
 *
 * They are local files (db/local.h) that live from the commit of a transaction to its end. Those that are left when nobody can
 * roll back by them any more are removed. Any thread may call these functions, with no lock held unless one is named.
 */
#ifndef WALREPL_SUPER_H
#define WALREPL_SUPER_H

#include "db/db.h"
#include "guarded.h"

/* As wrep_create(). `db`: the database that it is called after, or NULL. */
int wrep_super_create(struct wrep *w, struct wrep_db *db, const char *name,
		      const struct wrep_new_file *as, struct wrep_op *op);

/* An application removes it, which commits its transaction. As wrep_unlink(). */
int wrep_super_unlink(struct wrep_file *f, struct wrep_op *op);

/* The -journal that named `path` is gone, its writer too: so goes the super-journal, if it is of this
 * mount and no other -journal names it. */
void wrep_super_orphaned(struct wrep *w, const char *path);

/* An application syncs the database file. If its transaction is one whose super-journal lies outside of
 * this mount, it is committed now, for nobody asks later. As wrep_commit_overlay(). */
int wrep_super_sync(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);

#endif
