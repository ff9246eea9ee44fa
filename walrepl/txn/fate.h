/* Decides what stays of the writes of an SQLite without a journal that has stopped without an fsync or an unlock.
 *
 * With locking_mode=EXCLUSIVE, or locks that the daemon cannot see, they may be any number of commits that have returned, and then a
 * part of a transaction. Nothing marks where that part begins, so all of them stay, as on a local disk, or none.
 * The exception is a last commit whose header counts more pages than the file has. It has not returned, and is undone.
 *
 * They stay if they hold a commit. A commit raises the change counter in page 1, and then writes its other pages in ascending
 * order. These facts show that it has ended:
 *
 *  - The writer goes back in the file, asks for its size, or unlocks.
 *  - The file has all pages that the header counts, and the writer has reached the last one.
 *
 * A writer that has never shown the end of a commit also gets the benefit of the doubt if it has exited, or has lived on.
 * So does a writer without fsync that has lived on: it may have turned to locking_mode=EXCLUSIVE since.
 *
 * A connection that has kept its lock since its last commit need not write page 1 again, so without fsync any of its writes may be a commit. Every
 * other connection asks for the file's size before its next transaction.
 */
#ifndef WALREPL_TXN_FATE_H
#define WALREPL_TXN_FATE_H

#include "db/db.h"

/* After so long without a write the daemon stops expecting the rest of a commit. */
#define WREP_PAUSE_MS 100

/* Does the transaction belong to a handle that gets no FLUSH? */
bool wrep_fate_is_unseen(const struct wrep_db *db) REQUIRES(db->lock);
/* After a write: has the host watch the owner's process until wrep_fate_forget(), if the owner's handle gets no FLUSH. */
void wrep_fate_watch(struct wrep_db *db) REQUIRES(db->lock);
void wrep_fate_forget(struct wrep_db *db, struct wrep_handle *handle) REQUIRES(db->lock);
/* Notes that the owner's process was told that its last commit has failed. */
void wrep_fate_note_refusal(struct wrep_db *db) REQUIRES(db->lock);
/* Notes that the owner's process lives, unless the host knows better. */
void wrep_fate_note_pause(struct wrep_db *db) REQUIRES(db->lock);
/* Notes whether the owner's coming write of `len` bytes at `off` belongs to a commit. */
void wrep_fate_note_write(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
	REQUIRES(db->lock);
/* Notes a stat of the file by thread `tid`. The writer's own stat ends the writes of its commit. */
void wrep_fate_note_stat(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* Tells whether the process of the transaction's writer is alive, has exited, or was killed; WREP_FATE_UNKNOWN if it is not
 * watched. Call it only if wrep_fate_is_unseen(). */
enum wrep_fate wrep_fate_of_writer(struct wrep_db *db) REQUIRES(db->lock);

/* The writer has ended. Undoes its last commit if that is provably unfinished, and follows others. wrep_txn_unlock() follows. */
void wrep_fate_undo_unfinished(struct wrep_db *db) REQUIRES(db->lock);
/* May a commit among the writes have returned? `has_exited`: the writer's process has ended, and not by a signal. */
bool wrep_fate_holds_commit(struct wrep_db *db, bool has_exited) REQUIRES(db->lock);
/* Does a living writer pause after such a commit, with no sign of a later transaction? */
bool wrep_fate_is_idle(struct wrep_db *db) REQUIRES(db->lock);
/* Did the writer lose its lock or its handle in a transaction, with no commit before it? False unless wrep_fate_is_unseen(). */
bool wrep_fate_is_cut_short(struct wrep_db *db) REQUIRES(db->lock);

#endif
