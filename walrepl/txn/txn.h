/* The life of a database's write transaction (struct wrep_txn in db/db.h).
 *
 *                  .---------------- refused, under a journal ---.
 *                  v                                             |
 *   IDLE ------> WRITING ----------------------------------> COMMITTING ----> IDLE
 *                  |  `--> UNDONE --.--> IDLE                    |
 *                  |                v                            |
 *                  `-----------> ABORTING <--- refused, without -'
 *                                   `--> IDLE
 *
 * writer.c admits writes, commit.c takes the pages through Raft, and abort.c discards them. A WAL transaction needs none
 * of this before its commit, because its frames are in the -wal and the capture follows them.
 */
#ifndef WALREPL_TXN_TXN_H
#define WALREPL_TXN_TXN_H

#include "db/db.h"
#include "guarded.h"

int wrep_txns_new(struct wrep *w);   /* 0 or -ENOMEM */
void wrep_txns_free(struct wrep *w); /* no other thread is left */

/* Sets the transaction's state, and asserts that the change is allowed. */
void wrep_txn_enter(struct wrep_db *db, enum wrep_txn_state state) REQUIRES(db->lock);
/* Is the mount detached? Then SQLite creates its journals beneath the mount point, so their absence here proves nothing.
 * If so, this logs that the transaction is refused. */
bool wrep_txn_is_detached(struct wrep_db *db);
/* Begins a transaction with an empty overlay. The database is pinned. 0 or -errno. */
int wrep_txn_begin(struct wrep_db *db, enum wrep_txn_kind kind) REQUIRES(db->lock);
/* Counts `op` as a write of the transaction. Its handle, if it has one, becomes the owner. */
void wrep_txn_join(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock);
/* Removes `handle`, which may be NULL, from the transaction's writers. */
void wrep_txn_leave(struct wrep_db *db, struct wrep_handle *handle) REQUIRES(db->lock);
/* Notes that thread `tid` has opened the -journal for writing, or has written its header. */
void wrep_txn_note_journal(struct wrep_db *db, pid_t tid, bool wrote_header) REQUIRES(db->lock);
/* Notes a close of `f`. It counts only for the -journal, and if `handle` is NULL or may write. */
void wrep_txn_note_journal_closed(const struct wrep_file *f, const struct wrep_handle *handle)
	REQUIRES(f->db->lock);
/* Notes that a write differs from what the database file holds. */
void wrep_txn_differs(struct wrep_db *db) REQUIRES(db->lock);
/* Frees the overlay, and enters `state`: IDLE, UNDONE or ABORTING. The writers learn nothing: if they may still commit, use abort.h instead.
 * wrep_txn_unlock() then tells the other nodes to drop any streamed pages. */
void wrep_txn_drop(struct wrep_db *db, enum wrep_txn_state state) REQUIRES(db->lock);
/* Asserts the invariants of the transaction. */
void wrep_txn_check(const struct wrep_db *db) REQUIRES(db->lock);

/* The handle that wrote last; NULL if it is closed, or if there is no transaction. */
static inline struct wrep_handle *wrep_txn_owner(const struct wrep_db *db) REQUIRES(db->lock)
{
	return LIST_FIRST(&db->txn.writers);
}

/* Is there a transaction that no journal covers? */
static inline bool wrep_txn_lacks_journal(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->txn.kind != WREP_TXN_NONE && db->txn.kind != WREP_TXN_JOURNALED;
}
/* Writes the overlay into a regular file that is being removed, for those who have it open. */
void wrep_plain_let_go(struct wrep_db *db) REQUIRES(db->lock);
/* Fails the late writers of a file that another node removed while this one was stale. They may have opened
 * it after the removal had returned, and meant its successor. Nobody could ever read what they write. */
void wrep_txn_removed_late(struct wrep_db *db) REQUIRES(db->lock);
/* Marks the writers as not late: their commit took effect, so they opened before any removal. */
void wrep_txn_was_in_time(struct wrep_db *db) REQUIRES(db->lock);
/* Makes reads and fstat of a removed database fail, before its overlay is dropped, if the writer is alive, the
 * transaction has a journal, or connections may have cached its pages. SQLite would mix those pages with the previous content. */
void wrep_txn_removed(struct wrep_db *db) REQUIRES(db->lock);

/* Notes lost writes that the previous process has not reported: see struct wrep_db_sender. */
void wrep_txn_inherit_loss(struct wrep_db *db, bool is_unreported, bool bars_rename)
	REQUIRES(db->lock);

#endif
