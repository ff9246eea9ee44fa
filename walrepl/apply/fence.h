/* The write fence. All functions are called by the applier's thread, without a lock held. */
#ifndef WALREPL_APPLY_FENCE_H
#define WALREPL_APPLY_FENCE_H

#include "base/work.h"
#include "db/db.h"
#include "guarded.h"

/* ---- a file that is to become a database -------------------------------------------------------- */

/* An SQLite has the empty local file `f` open on a node that may not write: it finds RESERVED taken when `op` is done.
 * WREP_PENDING. [any thread] */
int wrep_reserve(struct wrep_file *f, struct wrep_op *op);
/* Bring the locks to where they belong, soon. [any thread] */
void wrep_reserved_settle_later(struct wrep *w);
void wrep_reserved_end(struct wrep *w); /* the applier is gone, and with it all locks */

/* ---- databases ---------------------------------------------------------------------------------- */

/* Close the fence of a database, making its connection if there is none. An empty file that no SQLite uses gets none,
 * unless a transaction is to be applied to it. 0, -EBUSY, -errno. */
int wrep_fence_close(struct wrep_db *db);
/* An application is about to use the file. Closes the fence if that may be an SQLite which must not write, and removes a
 * leftover one if it is none. Returns as wrep_fence_close(). */
int wrep_fence_prepare(struct wrep_db *db);
/* Has the applier do that for a file that is open, and end `op` with 0. WREP_PENDING. [any thread] */
int wrep_fence_prepare_later(struct wrep_db *db, struct wrep_op *op);
/* Opens or closes the fence, as the node's permission to write the file requires, and commits or discards what a regular
 * file has gathered without it. True: try again later. */
bool wrep_fence_settle(struct wrep_db *db);
/* The same, but waits for up to `await_ns` in the lock of a writer that never leaves it free for long. */
bool wrep_fence_settle_promptly(struct wrep_db *db, uint64_t await_ns);

/* Bring every fence to where it belongs; those that cannot be closed yet are left for the next time. */
void wrep_fences_settle(struct wrep *w);
/* The same, after a change of who may write that comes with no new view. It visits every file. */
void wrep_fences_settle_anew(struct wrep *w);
void wrep_fences_settle_later(struct wrep *w); /* there is one that could not be closed */
/* The last application closed a database that has a fence: its connection may go. wrep_txn_unlock() is to follow.
 * [any thread] */
void wrep_fence_idle(struct wrep_db *db) REQUIRES(db->lock);
/* Keep `max` of the connections that nobody needs, those of the databases that were closed last. How many
 * others there were. */
unsigned wrep_fences_trim(struct wrep *w, unsigned max);
/* Nobody here has the database open: copy what its -wal holds into the database file, and let go of it. 0, -EBUSY, -errno. */
int wrep_fence_last_checkpoint(struct wrep_db *db);
/* As wrep_wal_begin_reset(); but if the last manifest counts on the -wal, the database file is made durable first. 0,
 * -EBUSY (readers keep frames from being copied, so the -wal stays as it is anyway), -errno. */
int wrep_fence_wal_goes(struct wrep_db *db);
/* May the next append start the -wal over? SQLite does so once all of it has been copied. */
bool wrep_fence_wal_is_used_up(struct wrep_db *db);
/* How many frames lie before those that it appends, as far as anybody knows? */
uint32_t wrep_fence_wal_frames(struct wrep_db *db);

#endif
