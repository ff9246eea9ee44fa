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

/* Has the host record that the writer may now remove its -journal without another call on the database. */
void wrep_lost_expect_commit(struct wrep_db *db, struct wrep_handle *writer) REQUIRES(db->lock);
/* Erases the host's record, when the commit has arrived or `writer` (may be NULL) is closed. */
void wrep_lost_expect_nothing(struct wrep_db *db, struct wrep_handle *writer) REQUIRES(db->lock);

/* Records that the transaction's owner has lost its pages. It has `journal` open, or has just closed it. */
void wrep_lost_add(struct wrep_db *db, const struct wrep_file *journal) REQUIRES(db->lock);
/* Forgets the losses of a closed handle, or all losses if `handle` is NULL. */
void wrep_lost_forget(struct wrep *w, const struct wrep_handle *handle);
/* Must the thread's open or creation of the -journal `name` fail? If not, the thread has started over, and its record ends. */
bool wrep_lost_bars_open(struct wrep *w, const char *name, pid_t tid);
/* Must the thread's removal of the -journal `name` fail? A known thread is refused once: its next removal ends a rollback. */
bool wrep_lost_bars_removal(struct wrep *w, const char *name, pid_t tid);

/* Marks the super-journal of this mount that the -journal names, if any, as unable to commit. Call
 * it when the pages of a living writer are dropped. */
void wrep_lost_part(struct wrep_db *db) REQUIRES(db->lock);
/* Marks `super` as unable to commit, because an application has ended a -journal that names it. */
void wrep_lost_rolled_back(struct wrep_file *super);
/* Must the removal of `super` fail? After a loss it must while it would commit other parts (`has_parts`), and once if the writer
 * may take it for its commit. */
bool wrep_lost_bars_super(struct wrep_file *super, bool has_parts);

#endif
