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

/* Asserts that the change of state is allowed. */
void wrep_txn_enter(struct wrep_db *db, enum wrep_txn_state state) REQUIRES(db->lock);
/* Is the mount detached? Then SQLite creates its journals beneath the mount point, so their absence here proves nothing.
 * If so, this logs that the transaction is refused. */
bool wrep_txn_is_detached(struct wrep_db *db);
/* Begins a transaction with an empty overlay. The database is pinned. 0 or -errno. */
int wrep_txn_begin(struct wrep_db *db, enum wrep_txn_kind kind) REQUIRES(db->lock);
/* The request writes in the transaction, and its handle, if it has one, becomes the owner. */
void wrep_txn_join(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock);
/* The handle is no longer a writer, if it was one. */
void wrep_txn_leave(struct wrep_db *db, struct wrep_handle *handle) REQUIRES(db->lock);
/* The thread has opened the -journal for writing, or has written its header. db->lock held. */
void wrep_txn_note_journal(struct wrep_db *db, pid_t tid, bool wrote_header) REQUIRES(db->lock);
/* A descriptor of the file, which may be the -journal, is closed. The lock of its database is held. */
void wrep_txn_note_journal_closed(const struct wrep_file *f, const struct wrep_handle *handle)
	REQUIRES(f->db->lock);
/* A write differs from what the database file holds. */
void wrep_txn_differs(struct wrep_db *db) REQUIRES(db->lock);
/* Frees the overlay, and enters `state`: IDLE, UNDONE or ABORTING. The writers learn nothing: if they may still commit, use abort.h instead.
 * wrep_txn_unlock() then tells the other nodes to drop any streamed pages. */
void wrep_txn_drop(struct wrep_db *db, enum wrep_txn_state state) REQUIRES(db->lock);
/* Asserts the invariants of the transaction. db->lock held. */
void wrep_txn_check(const struct wrep_db *db) REQUIRES(db->lock);

/* The handle that wrote last; NULL if it is closed, or if there is no transaction. db->lock held. */
static inline struct wrep_handle *wrep_txn_owner(const struct wrep_db *db)
{
	return LIST_FIRST(&db->txn.writers);
}

/* Is there a transaction that no journal covers? db->lock held. */
static inline bool wrep_txn_lacks_journal(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->txn.kind != WREP_TXN_NONE && db->txn.kind != WREP_TXN_JOURNALED;
}
/* A regular file is removed: who has it open goes on with what is written. db->lock held. */
void wrep_plain_let_go(struct wrep_db *db) REQUIRES(db->lock);
/* A stale node learns that another one has removed the file. A program here may have opened it after that call had returned, and
 * meant its successor. Such writers fail, because nobody could ever read what they write. */
void wrep_txn_removed_late(struct wrep_db *db) REQUIRES(db->lock);
/* The transaction's commit has taken effect, so its writers have opened the file before any removal. */
void wrep_txn_was_in_time(struct wrep_db *db) REQUIRES(db->lock);
/* A database is removed, and its overlay is about to be dropped. If the writer is alive, or connections may have cached its
 * pages, reads and fstat of the file then fail: SQLite would mix those pages with the previous content. db->lock held. */
void wrep_txn_removed(struct wrep_db *db) REQUIRES(db->lock);

#endif
