/* Decides whether a writer without a journal has committed or died, if no FLUSH tells of its close (include/closes.h).
 *
 * Its lock ends when it commits, and also when it dies. These facts tell the two apart, the best first:
 *
 *  - SQLite ends a transaction with a lock call, which lock tracing shows.
 *  - Without such calls, writes that end with a commit stay. That raises the change counter, and ascends until the next fstat.
 *  - A signal has ended the process.
 *  - SQLite writes page 1 only when it commits or rolls back.
 *
 * Where none of them decides, the writes stay, as on a local disk.
 */
#ifndef WALREPL_TXN_FATE_H
#define WALREPL_TXN_FATE_H

#include "db/db.h"

/* Does the transaction belong to a handle that gets no FLUSH? */
bool wrep_fate_is_unseen(const struct wrep_db *db) REQUIRES(db->lock);
/* After a write: has the host watch the owner's process until wrep_fate_forget(), if the owner's handle gets no FLUSH. */
void wrep_fate_watch(struct wrep_db *db) REQUIRES(db->lock);
void wrep_fate_forget(struct wrep_db *db, struct wrep_handle *handle) REQUIRES(db->lock);
/* Notes whether the owner's coming write of `len` bytes at `off` belongs to a commit. */
void wrep_fate_note_write(struct wrep_db *db, const uint8_t *bytes, size_t len, uint64_t off)
	REQUIRES(db->lock);
/* Notes a stat of the file by thread `tid`. The writer's own stat ends the writes of its commit. */
void wrep_fate_note_stat(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);
/* Tells whether the process of the transaction's writer is alive, has exited, or was killed; WREP_FATE_UNKNOWN if it is not
 * watched. Call it only if wrep_fate_is_unseen(). */
enum wrep_fate wrep_fate_of_writer(struct wrep_db *db) REQUIRES(db->lock);

/* Did the writer lose its lock or its handle in the middle of its work? False unless wrep_fate_is_unseen(). */
bool wrep_fate_is_cut_short(struct wrep_db *db) REQUIRES(db->lock);

#endif
