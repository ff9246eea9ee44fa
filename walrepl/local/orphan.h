/* Orphaned side files: local files (local.h) that are named like side files of a database, and belong to none.
 *
 * There are two sources. A removed database *leaves* its side files, as on a local disk. They stay until somebody removes or
 * renames them, or a database of that name begins. And programs *copy* side files. A copier does not have the database open,
 * as SQLite has when it makes a side file. A copy is an orphaned file only below format level 8.
 * Otherwise it is replicated (file/pair.h).
 *
 * A copied directory becomes what it would be on a local disk, in whatever order its files come. The content of a copied -wal
 * or -journal counts when its database is a copy too:
 *
 *  - When the copy of a database is closed, the whole side files beside it are *played* into it (pages/playback.h). Both are
 *    one transaction, and the close waits for it.
 *  - When a side file is closed after its database, it is played then, and its own close waits. That requires that nothing
 *    else has been committed to the database since, and that nobody has the database open or has used it here.
 *
 * So at each of these closes, the replicated database becomes what SQLite would read from the files as they are, or the close
 * fails. No other commit lies between the copy of the database and that of its side file. A side
 * file that is played into nothing waits, and meanwhile nobody can open the database, unless that is empty. It is therefore
 * neither skipped nor mixed with a database to which it does not belong. The daemon log names the remedy.
 *
 * A played file with a transaction is *late* for the next copy of the database, and may belong to either copy.
 * It is played again into an equal copy. It is skipped for a copy that contains it, or that it cannot belong to. Any other
 * copy is refused, also after a restart. As on a local disk, the file stays until SQLite's first query or its removal.
 * Another node cannot know the file. If that replaces the database, this node saves the file and warns.
 *
 * A tool that copies the same files again skips those whose size and time are unchanged, and must take both or neither. So a
 * database that something was played into has the time of that commit, and the played file has none (1970). For tools that
 * compare content, it soon looks empty. It can still be renamed and appended to.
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
/* Ends the orphaned side files of the name `db`, which entry `index` gives to a database. If `is_copy`, a program on this node
 * copies the database. Then the copied ones stay, and ordinary local files with their names join them. [applier] */
void wrep_orphans_meet(struct wrep *w, const char *db, uint64_t index, bool is_copy);
/* Removes the orphaned file `name`, because entry `index` gives that name to a replicated file. [applier] */
void wrep_orphan_yield(struct wrep *w, const char *name, uint64_t index);

/* ---- while they wait ------------------------------------------------------------------------------ */

/* Notes an application's close of the copied side file `f`. 1: it is whole now, and may be played; 0: nothing is left to
 * play; -EIO: a write to it has failed. `is_repeated`: this close has returned 1 before. */
int wrep_orphan_close(struct wrep_file *f, bool is_repeated);
/* Would SQLite take anything from `f` as a side file of `kind`? True if it cannot be read. */
bool wrep_orphan_has_transaction(struct wrep_file *f, enum wrep_kind kind);
/* Is `f` a copy that holds a transaction, and has not been played? */
bool wrep_orphan_waits(struct wrep_file *f, enum wrep_kind kind);
/* Removes `f`, which SQLite must not open. A copied transaction is saved, with a log line. */
void wrep_orphan_withdraw(struct wrep_file *f, enum wrep_kind kind);
/* Has `f` changed since its last close? Only then does a close follow that commits a write from a mapping. */
bool wrep_orphan_awaits_close(struct wrep_file *f);
/* Undoes wrep_orphan_close(), because the close will be repeated from its beginning. */
void wrep_orphan_reopen(struct wrep_file *f);
/* May the side file `f`, which was copied after `db`, belong to it? If so and it holds a transaction, any further copy of
 * the database is checked against it. */
bool wrep_orphan_follows(struct wrep_file *f, enum wrep_kind kind, struct wrep_db *db)
	REQUIRES(db->lock);
/* Does `f` begin with all of the side file that was last played into `db`? Then it can be played on top of that. */
bool wrep_orphan_extends(struct wrep_file *f, struct wrep_db *db) REQUIRES(db->lock);
/* May `db` get the name `to`, given the side files that were played into an earlier copy there? 0, and such a file may have
 * to be played again; -EBUSY, with a log line: it may belong to either copy; -errno. */
int wrep_orphans_admit_name(struct wrep_db *db, const char *to) EXCLUDES(db->lock);
/* Admits an application's open of the database with `flags`. 0; -EBUSY, with a log line: a copied side file has yet to be
 * played. */
int wrep_orphans_admit(struct wrep_db *db, int flags) REQUIRES(db->lock);
/* Would a database that gets the name `db` meet a copied side file that has yet to be played? */
bool wrep_orphans_wait(struct wrep *w, const char *db);
/* Moves the copied side files of the name `from` to the name `to`, which their database is about to get. 0 or -errno;
 * -EBUSY: `to` has a side file that has yet to be played. */
int wrep_orphans_move(struct wrep *w, const char *from, const char *to);

/* ---- played --------------------------------------------------------------------------------------- */

/* Plays the database's whole side files into its overlay. `*has_content`: one holds a transaction. 0, or -errno with a log
 * line. */
int wrep_orphans_play(struct wrep_db *db, bool *has_content) REQUIRES(db->lock);
/* Marks the side files as played, after entry `index` has committed them. 0, or -EIO if a restart may find them orphaned. */
int wrep_orphans_played(struct wrep_db *db, uint64_t index) REQUIRES(db->lock);
bool wrep_orphan_is_played(struct wrep_file *f);
/* The index of the COMMIT that `f` was played with, if it has at most been appended to since; else 0. */
uint64_t wrep_orphan_played_index(struct wrep_file *f);
/* As wrep_orphan_played_index(), for the -wal or -journal that has yet to be played into the database named `db`. */
uint64_t wrep_orphans_played_index(struct wrep *w, const char *db);
/* Marks the side files of the name `db` that were played into another file than `id` as not played, when `id` is renamed to
 * `db`. They must then be copied again or removed: they have come since wrep_orphans_admit_name(), and may belong to `id`.
 * [applier] */
void wrep_orphans_doubt(struct wrep *w, const char *db, uint64_t id);
/* Undoes wrep_orphans_doubt() for `f`, if `db` is still the version that `f` was played into. Returns whether it has. */
bool wrep_orphan_rejoin(struct wrep_file *f, struct wrep_db *db) REQUIRES(db->lock);
/* Frees the names of played side files, for the -wal and -shm that the daemon makes. [applier] */
void wrep_orphans_make_way(struct wrep_db *db) EXCLUDES(db->lock);
/* False if this node has no orphaned side file. Takes no lock. */
bool wrep_orphans_may_exist(struct wrep *w);
/* Does an orphaned file have the name of this side file of `db`? */
bool wrep_orphan_exists(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* Does a copied -wal or -journal whose transaction was played into `db` still lie beside it? */
bool wrep_orphans_are_late(struct wrep_db *db) REQUIRES(db->lock);
/* Removes the copied side files whose transactions were played into `db`, because SQLite reads it now. They are saved first
 * unless that `is_certain`. */
void wrep_orphans_consume(struct wrep_db *db, bool is_certain) REQUIRES(db->lock);
/* Notes that a program, perhaps SQLite, looks for the -journal or -wal. A played -journal then looks empty, so it is not
 * hot. If the name is missing, the played file of the other kind is saved and removed, because a copier would not ask for
 * that name. */
void wrep_orphans_note_search(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* Makes played files look empty after a while, and removes those whose database was written since. No lock held. */
void wrep_orphans_tidy(struct wrep *w);
/* Removes the played `f`, even if it is open, once SQLite or another node has written its database. True: it has gone. */
bool wrep_orphan_expire(struct wrep_file *f);

#endif
