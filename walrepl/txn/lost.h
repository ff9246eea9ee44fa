/* Writers that have lost their pages under a journal, and may still commit by removing a name.
 *
 * SQLite commits by removing its -journal or its super-journal. A removal carries no handle, and by then the name may be the
 * next writer's. So the loss is recorded with the writer's thread, until its handle is closed.
 *
 * The kernel names no thread of a pid namespace that the daemon cannot see. While such a writer is recorded, no unseen
 * thread may remove that -journal, or create one that it could not remove.
 *
 * The daemon's end loses pages too. A writer learns of that from a write, an fsync, or a removal that has already arrived. So the
 * host records it for the next daemon only between the last of these calls on the database and the arrival of its commit.
 * [any thread; the list's lock is a leaf]
 */
#ifndef WALREPL_TXN_LOST_H
#define WALREPL_TXN_LOST_H

#include "db/db.h"

/* After this request, the writer may remove its -journal without another call on the database. */
void wrep_lost_expect_commit(struct wrep_db *db, struct wrep_handle *writer) REQUIRES(db->lock);
/* Its commit has arrived, or it is closed. `writer` may be NULL. */
void wrep_lost_expect_nothing(struct wrep_db *db, struct wrep_handle *writer) REQUIRES(db->lock);

/* Records the owner of the transaction, which has `journal` open or has just closed it. db->lock held. */
void wrep_lost_add(struct wrep_db *db, const struct wrep_file *journal) REQUIRES(db->lock);
/* The handle is closed. NULL: all are. */
void wrep_lost_forget(struct wrep *w, const struct wrep_handle *handle);
/* May the thread neither create nor open the -journal `name`? If it may, it has begun anew, and its record ends. */
bool wrep_lost_bars_open(struct wrep *w, const char *name, pid_t tid);
/* May the thread not remove the -journal `name`? A known thread is refused once: its next removal ends a rollback. */
bool wrep_lost_bars_removal(struct wrep *w, const char *name, pid_t tid);

/* The pages of a living writer are dropped. If its -journal names a super-journal of this mount, that can no longer commit. */
void wrep_lost_part(struct wrep_db *db) REQUIRES(db->lock);
/* The same when an application has ended a -journal that names `super`. */
void wrep_lost_rolled_back(struct wrep_file *super);
/* Must the removal of `super` fail? After a loss it must while it would commit other parts (`has_parts`), and once if the writer
 * may take it for its commit. */
bool wrep_lost_bars_super(struct wrep_file *super, bool has_parts);

#endif
