/* Previous databases of a name: files that were revoked, removed or replaced, and that applications still have open.
 *
 * SQLite finds its side files by name, so a connection to a previous database reaches those of the current one. Its journal
 * would roll outdated pages into that database, and its removal of a journal would commit half of another transaction. The
 * daemon tells processes apart, but not their connections, so it judges the whole process by its locks on the previous file.
 *
 * SQLite takes its write lock, checks that the file has not moved, and then opens the journal. So a connection that writes the
 * journal has held that lock since before the move, and a process that is found without it is not asked about again.
 * SQLite omits the check for an empty file, where a read lock counts too, and for the removals of a change of the journal mode.
 * In these two cases the lock may be newer. Idle connections do no harm.
 *
 * [any thread; the list's lock is a leaf]
 */
#ifndef WALREPL_DB_PREVIOUS_H
#define WALREPL_DB_PREVIOUS_H

#include "db/db.h"

int wrep_previous_new(struct wrep *w);	 /* 0 or -ENOMEM */
void wrep_previous_free(struct wrep *w); /* no other thread is left */

/* Records `f`, which may be NULL, as a previous database of its name, if it is open. db->opens still counts its handles. */
void wrep_previous_add(struct wrep_db *db, struct wrep_file *f) REQUIRES(db->lock);
/* Counts the release of a handle of `f`, which may be any database file. The last one ends a previous database's record. */
void wrep_previous_release(const struct wrep_file *f) REQUIRES(f->db->lock);

/* As wrep_previous_add(), for a revoked `f`. Also invalidates the wal-index in `shm`, which may be NULL, so that SQLite
 * distrusts its cache. */
void wrep_previous_revoke(struct wrep_db *db, struct wrep_file *f, struct wrep_file *shm)
	REQUIRES(db->lock);
/* Invalidates the revoked wal-indexes of `db` again. A commit or checkpoint that was under way stores a valid header in its
 * mapping. So this is called
 *   - at each write and truncation: one of them follows every restart of the -wal, and precedes every commit of this node;
 *   - at each unlock of a -shm: one follows every header, but the daemon sees it only with cluster locks (see seal.h);
 *   - when another node's commit is applied.
 * `db` may be NULL. [no lock held] */
void wrep_previous_spoil(const struct wrep_db *db);

/* May thread `tid` write the -wal through a connection to a previous database? That has opened the -wal just after its last look
 * at its own file. With locking_mode=EXCLUSIVE it keeps a private wal-index, so the shared one must be invalidated after its
 * commit. An unidentified thread cannot be told from a new connection, which that does no harm. */
bool wrep_previous_may_write_wal(struct wrep_db *db, pid_t tid) REQUIRES(db->lock);

/* Is a previous database of this name still open? */
bool wrep_previous_is_open(struct wrep *w, const char *name);

/* Does the process of thread `tid` hold SQLite's lock as a writer of a previous database of this name? False
 * if the host cannot tell. The process has opened the current database, so its kernel knows of the move.
 * `asks_again`, for removals: it need not have, and earlier answers do not count. */
bool wrep_previous_has_writer(struct wrep_db *db, pid_t tid, bool asks_again) REQUIRES(db->lock);
/* As wrep_previous_has_writer() with `asks_again`, for any name. If `tid` is 0: is a previous database of that name open? */
bool wrep_previous_may_have_writer(struct wrep *w, const char *name, pid_t tid);

#endif
