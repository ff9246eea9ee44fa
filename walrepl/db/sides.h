/* Which side files of a database applications see.
 *
 * The daemon's own connection needs a -wal and a -shm, also when a program only reads the database file. It also keeps SQLite
 * from removing them at its last close. Such files are hidden, with two exceptions:
 *
 *  - A -wal with content is shown, because a copy without it would lack commits. It is hidden once the checkpoint after the last
 *    close is queued, because opens wait for that.
 *  - A name that was shown stays until an application removes it or SQLite closes it. The daemon may only empty the file.
 */
#ifndef WALREPL_DB_SIDES_H
#define WALREPL_DB_SIDES_H

#include "db/db.h"

/* Can the file have side files? A database that has become a regular file keeps its -wal until the applier reaches that commit. */
static inline bool wrep_sides_may_exist(const struct wrep_db *db) REQUIRES(db->lock)
{
	return !wrep_db_is_plain(db) || (db->state.plain && db->local.wal_mode);
}

/* Removes the side files of a database that becomes a regular file. They hold no transaction; the daemon has no connection. */
void wrep_sides_remove(struct wrep_db *db) REQUIRES(db->lock);

/* Does the backing -wal have no content, or not exist? */
bool wrep_sides_wal_is_empty(struct wrep_db *db) REQUIRES(db->lock);
/* Has an application made or seen the side file `f`, which may be NULL? */
bool wrep_side_is_known(const struct wrep_file *f);
/* Does a listing show `f`, which is any file of a database? Then its name stays. */
bool wrep_side_list(struct wrep_file *f) REQUIRES(f->db->lock);
/* Keeps the name of an orphaned side file visible, when the database's own takes its place. [applier] */
void wrep_side_keep_name(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);

/* Notes an application's open of the side file with these flags of open(2), after which it may no longer be hidden. */
void wrep_side_opened(struct wrep_file *f, int flags) REQUIRES(f->db->lock);
/* Forgets that the -wal and the -shm were shown, when SQLite closes the -shm. They may then go, as on a local disk. */
void wrep_sides_closing(struct wrep_db *db) REQUIRES(db->lock);
/* Marks the -wal and the -shm as the daemon's own, after the last application has closed the database. */
void wrep_sides_inherit(struct wrep_db *db) REQUIRES(db->lock);
/* Admits an application's open of the database with `flags`. 0; -EBUSY, with a log line: it may be
 * a copier from which a -wal was hidden, and the checkpoint has failed. */
int wrep_sides_admit(struct wrep_db *db, int flags) REQUIRES(db->lock);

#endif
