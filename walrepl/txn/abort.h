/* Discarding pages that were written and not committed. No writer may get success for them afterwards. */
#ifndef WALREPL_TXN_ABORT_H
#define WALREPL_TXN_ABORT_H

#include "db/db.h"
#include "guarded.h"
#include "txn/commit.h"

enum wrep_abort {
	WREP_ABORT_QUIETLY,  /* no other connection can have read the pages */
	WREP_ABORT_REVOKING, /* one may have, so all handles of the database are revoked */
};

/* Aborts a transaction without a journal that is not COMMITTING. The applier does the work, because the kernel's cache must
 * forget the pages too. Then `op` gets `result`, and this returns WREP_PENDING; without `op` it returns `result`.
 * wrep_txn_unlock() is to follow. */
int wrep_txn_abort(struct wrep_db *db, enum wrep_abort how, struct wrep_op *op, int result)
	REQUIRES(db->lock);
/* As wrep_txn_abort(), for the `refused` callback of a commit. Takes `c`. No lock held. */
void wrep_txn_abort_refused(struct wrep_commit *c, int result);
/* Discards a regular file's uncommitted writes at once, unless they are COMMITTING. Their writers
 * lose nothing if a late commit has just brought the same content. No lock held. [applier] */
void wrep_txn_abort_plain(struct wrep_db *db);
/* Aborts a transaction whose journal SQLite will not play back: the applier revokes all handles,
 * and then `op` gets -EIO. Returns WREP_PENDING. wrep_txn_unlock() is to follow. */
int wrep_txn_abort_journaled(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock);
/* If a read has found the -journal or an uncommitted frame damaged, has the applier revoke all handles. The database is sound,
 * so it needs no repair. wrep_txn_unlock() is to follow. */
void wrep_txn_abort_damaged(struct wrep_db *db) REQUIRES(db->lock);

/* For the close of `handle` by `op`, or for its release if `op` is NULL: if its program was killed, has the applier drop the
 * kernel's pages, which may hold a write that never reached the daemon. Returns WREP_PENDING if `op` waits for that, else 0.
 * wrep_txn_unlock() is to follow. */
int wrep_txn_abort_unsent(struct wrep_db *db, const struct wrep_handle *handle, struct wrep_op *op)
	REQUIRES(db->lock);

/* Discards the transaction, whose writers may be alive and have seen no error. Each request by which they would commit
 * fails from now on: fsync and close of the handle, the end of the -journal, the removal of the super-journal. A writer
 * of a regular file can never write or sync through its handle again: that would leave a gap before later writes. */
void wrep_txn_lose(struct wrep_db *db) REQUIRES(db->lock);
/* Must this fsync (`syncs`) or close of `f` report lost writes? */
bool wrep_txn_reports_loss(struct wrep_db *db, const struct wrep_file *f, struct wrep_op *op,
			   bool syncs) REQUIRES(db->lock);
/* Must this rename of a regular file report lost writes? True once for each loss that no handle has reported, so that a
 * program which keeps the file open does not block its rotation for good. */
bool wrep_txn_bars_rename(struct wrep_db *db) REQUIRES(db->lock);
/* Takes a released handle out of the transaction, and ends a copy or an unjournaled transaction
 * that it leaves behind. `handle` NULL: one that never wrote. wrep_txn_unlock() is to follow. */
void wrep_txn_release(struct wrep_db *db, struct wrep_handle *handle) REQUIRES(db->lock);

/* Loses the transaction, closes the daemon's connection, and revokes all handles: the name leads to a new incarnation of
 * the database file and of its -wal. The -shm and the -journal are removed. False, and nothing is revoked, while a commit is
 * undecided or when the database was removed or retired. No lock held. [applier] */
bool wrep_db_revoke(struct wrep_db *db);
/* As wrep_db_revoke(), but also if a removal is delivered and not yet applied. */
bool wrep_db_revoke_shown(struct wrep_db *db);
/* Revokes the database's handles, as wrep_db_revoke(), but only if it has a transaction that is not committing. */
bool wrep_db_revoke_writer(struct wrep_db *db);

/* Keeps readers from uncommitted pages, before a stopping daemon begins to refuse lookups: SQLite takes a -journal that it cannot
 * look up for absent. Transactions without a journal are aborted, unless they are committing. No lock held. */
void wrep_txns_hide_uncommitted(struct wrep *w);
/* If the mount is gone, has the applier revoke the handles of journaled transactions: see wrep_unmounted(). [any thread] */
void wrep_txns_abort_unmounted(struct wrep *w);

/* Before readers can miss a hot journal: applies wrep_txn_removed(), and drops the uncommitted pages from the kernel's cache.
 * No lock held. [applier, or the thread that stops the node] */
void wrep_db_hide_uncommitted(struct wrep_db *db);

#endif
