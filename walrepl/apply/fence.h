/* The write fence. All functions are called by the applier's thread, without a lock held. */
#ifndef WALREPL_APPLY_FENCE_H
#define WALREPL_APPLY_FENCE_H

#include "base/work.h"
#include "db/db.h"
#include "guarded.h"

/* ---- a file that is to become a database -------------------------------------------------------- */

/* Has the applier take RESERVED on the empty local file `f`, which an SQLite has open on a node
 * that may not write, and then end `op`. WREP_PENDING. [any thread] */
int wrep_reserve(struct wrep_file *f, struct wrep_op *op);
/* Has the applier take or release RESERVED on all such local files, as the right to write requires. [any thread] */
void wrep_reserved_settle_later(struct wrep *w);
void wrep_reserved_end(struct wrep *w); /* releases them all, after the applier's end */

/* ---- databases ---------------------------------------------------------------------------------- */

/* Close the fence of a database, making its connection if there is none. An empty file that no SQLite uses gets none,
 * unless a transaction is to be applied to it. 0, -EBUSY, -errno. */
int wrep_fence_close(struct wrep_db *db);
/* Prepares the file for an application's use. Closes the fence if that may be an SQLite which must
 * not write, and removes a leftover one if it is none. Returns as wrep_fence_close(). */
int wrep_fence_prepare(struct wrep_db *db);
/* Has the applier call wrep_fence_prepare() for a file that is open, and end `op` with 0. WREP_PENDING. [any thread] */
int wrep_fence_prepare_later(struct wrep_db *db, struct wrep_op *op);
/* Opens or closes the fence, as the node's permission to write the file requires, and commits or discards what a regular
 * file has gathered without it. True: try again later. */
bool wrep_fence_settle(struct wrep_db *db);
/* As wrep_fence_settle(), but blocks for up to `await_ns` on the lock of a writer that never leaves it free for long. */
bool wrep_fence_settle_promptly(struct wrep_db *db, uint64_t await_ns);

/* Calls wrep_fence_settle() for every database that may need it. Fences that cannot be closed yet wait for the next call. */
void wrep_fences_settle(struct wrep *w);
void wrep_fences_settle_later(struct wrep *w); /* notes that a fence could not be closed */
/* Lists the daemon's connection as idle, after the last close of a fenced database.
 * wrep_txn_unlock() is to follow. [any thread] */
void wrep_fence_idle(struct wrep_db *db) REQUIRES(db->lock);
/* Closes all idle connections but the `max` whose databases were closed last. Returns how many it
 * took off the list. */
unsigned wrep_fences_trim(struct wrep *w, unsigned max);
/* Checkpoints the -wal of a database that nobody here has open, and closes the daemon's connection. 0, -EBUSY, -errno. */
int wrep_fence_last_checkpoint(struct wrep_db *db);
/* As wrep_wal_begin_reset(); but if the last manifest counts on the -wal, the database file is made durable first. 0,
 * -EBUSY (readers keep frames from being copied, so the -wal stays as it is anyway), -errno. */
int wrep_fence_wal_goes(struct wrep_db *db);
/* May the next append start the -wal over? SQLite does so once all of it has been copied. */
bool wrep_fence_wal_is_used_up(struct wrep_db *db);
/* How many frames of the -wal precede the next append. 0 if all are copied, or if that is not known. */
uint32_t wrep_fence_wal_frames(struct wrep_db *db);

#endif
