/* Orphaned side files: local files (local.h) that are named like side files of a database, and belong to none.
 *
 * A removed or renamed database *leaves* its side files, as on a local disk. They stay until somebody removes or renames them,
 * or a database of that name begins. No database ever takes their content, so nothing may be written to them. A program that
 * copies a side file into the mount makes a replicated file (file/pair.h).
 *
 * A script that renames a database renames its side files next. So one without a transaction may be *moved* beside a database.
 * Its name then stays visible until an application opens that database for writing.
 *
 * An ordinary local file can be a side file with a transaction too: its copy was refused, or an earlier release has taken it
 * (migrate.c). A database that comes beside it would lack its rows. That is refused where possible. Otherwise the file is
 * saved, with a log line.
 *
 * Any thread may call these functions, with any lock but that of the table of local files.
 */
#ifndef WALREPL_LOCAL_ORPHAN_H
#define WALREPL_LOCAL_ORPHAN_H

#include "db/db.h"

/* ---- how they come -------------------------------------------------------------------------------- */

/* Syncs the content of a side file that is about to lose its database, so that little remains to do under the locks. 0, also
 * without such a file, or -errno. [applier] */
int wrep_orphan_sync(struct wrep_db *db, enum wrep_kind kind) EXCLUDES(db->lock);
/* Keeps the side file `kind` as an orphaned one, after entry `index` has removed its database. Not if it is hidden
 * (db/sides.h), or if `sync_result`, from wrep_orphan_sync(), is an error. [applier] */
void wrep_orphan_leave(struct wrep_db *db, enum wrep_kind kind, uint64_t index, int sync_result)
	REQUIRES(db->lock);
/* Leaves an empty file with the attributes `st`, in place of a side file that the database's rename removed. [applier] */
void wrep_orphan_trace(struct wrep_db *db, enum wrep_kind kind, const struct stat *st);

/* ---- while they stay ------------------------------------------------------------------------------ */

/* Would SQLite take anything from `f` as a side file of `kind`? True if it cannot be read. */
bool wrep_orphan_has_transaction(struct wrep_file *f, enum wrep_kind kind);
bool wrep_orphan_is_moved(struct wrep_file *f);
/* Does an orphaned file have the name of this side file of `db`? */
bool wrep_orphan_exists(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);

/* ---- how they go ---------------------------------------------------------------------------------- */

/* May a program on this node copy, rename or link a file to the name `db`? 0; -EBUSY, with a log line: the name is new, and its
 * -wal or -journal is an ordinary local file that a rename would replicate. No lock held. */
int wrep_orphans_admit_name(struct wrep *w, const char *db);
/* Ends the orphaned side files of the name `db`, which entry `index` gives to a file. No lock held. [applier] */
void wrep_orphans_meet(struct wrep *w, const char *db, uint64_t index);
/* Removes the orphaned file `name`, because entry `index` gives that name to a replicated file. [applier] */
void wrep_orphan_yield(struct wrep *w, const char *name, uint64_t index);
/* Ends the orphaned side files of `db`, which an application opens with `flags`. */
void wrep_orphans_note_open(struct wrep_db *db, int flags) REQUIRES(db->lock);
/* Frees the names of moved side files, for the -wal and -shm that the daemon makes. [applier] */
void wrep_orphans_make_way(struct wrep_db *db) EXCLUDES(db->lock);

#endif
