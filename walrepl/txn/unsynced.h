/* Remembers across a restart of the daemon which regular files had uncommitted writes.
 *
 * Their writer can outlive the daemon, and rename such a file before it closes it. That would publish the file without the
 * writes. A process that has started after this daemon is no such writer, and renames the file as it would after a power cut.
 * A crash of the machine ends all writers, so the notes are never synced, and the next boot drops them.
 * [any thread; the lock is a leaf]
 */
#ifndef WALREPL_TXN_UNSYNCED_H
#define WALREPL_TXN_UNSYNCED_H

#include "db/db.h"

/* Reads the notes of earlier daemons. 0 or -errno; wrep_unsynced_free() is due in both cases. */
int wrep_unsynced_new(struct wrep *w);
void wrep_unsynced_free(struct wrep *w); /* no other thread is left */

/* Notes that the open file is about to get uncommitted writes. 0 or -errno. */
int wrep_unsynced_add(struct wrep_db *db) REQUIRES(db->lock);
/* Erases the file's note, when its writes are committed. */
void wrep_unsynced_remove(struct wrep_db *db) REQUIRES(db->lock);

/* Did an earlier daemon lose the last writes to `db`, or, if that is NULL, to a file below the directory `path`, and may the
 * renaming thread `tid` have made them? True once for each loss, with a log line. No lock held. */
bool wrep_unsynced_bars_rename(struct wrep *w, const struct wrep_db *db, const char *path,
			       pid_t tid);

#endif
