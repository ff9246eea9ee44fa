/* The four files of each database: their incarnations, when they are open, and what applications see of them. */
#ifndef WALREPL_DB_FILES_H
#define WALREPL_DB_FILES_H

#include <sys/stat.h>
#include "db/db.h"
#include "db/table.h"

/* The database's file of `kind`, with a reference: the current incarnation, which is opened from
 * the backing directory if it is there; NULL if not. */
struct wrep_file *wrep_db_file(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* Makes the backing file `fd` the database's file of `kind`, which then owns it. With `fd` -1, the
 * next pin opens it, and expects the inode `ino`. 0 or -errno. */
int wrep_db_place_file(struct wrep_db *db, enum wrep_kind kind, int fd, ino_t ino)
	REQUIRES(db->lock);
/* Gives the database file the database's new name. */
void wrep_db_file_renamed(struct wrep_db *db) REQUIRES(db->lock);
/* Puts back a file that wrep_db_take_file() took, under the database's present name. 0 or -errno:
 * then code that has pinned the database meanwhile cannot use the file. */
int wrep_db_return_file(struct wrep_db *db, struct wrep_file *f) REQUIRES(db->lock);
/* Forget the current incarnation of a file whose name is gone, or of all four files. */
void wrep_db_forget_file(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
void wrep_db_forget_files(struct wrep_db *db) REQUIRES(db->lock);
/* As wrep_db_forget_file(), for a backing file that stays. */
void wrep_db_forget_incarnation(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* Takes the file of `kind` out of the database. Returns its reference, or NULL. */
struct wrep_file *wrep_db_take_file(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* Takes the capture of the -wal out of the database, up to date with that file. The caller owns it. NULL: there is none. */
struct wrep_capture *wrep_db_take_capture(struct wrep_db *db) REQUIRES(db->lock);
void wrep_db_backing_name(const struct wrep_db *db, enum wrep_kind kind,
			  char name[WREP_NAME_MAX + 16]);
/* Removes leftover files with the names of the side files of `db`. 0; -errno: one stays, and SQLite
 * would take it for that of the next database of this name. */
int wrep_side_files_remove(struct wrep *w, const char *db);
int wrep_dir_fd(const struct wrep *w, enum wrep_kind kind);

/* ---- pins --------------------------------------------------------------------------------------- */

int wrep_pins_new(struct wrep *w);   /* 0 or -ENOMEM */
void wrep_pins_free(struct wrep *w); /* no other thread is left */
/* How many descriptors the process may have. */
int wrep_descriptor_limit(const struct wrep *w);
/* Opens all files in db->files, and keeps them open until wrep_db_unpin(). 0; -ENOENT: the database
 * file is gone from the data directory (wrep_db_missing()); -EMFILE; -errno. `internal`: not for an
 * application, so it may use spare descriptors. */
int wrep_db_pin(struct wrep_db *db, bool internal) REQUIRES(db->lock);
void wrep_db_unpin(struct wrep_db *db) REQUIRES(db->lock);
/* Releases the pin that an open of `f` took. */
void wrep_file_unpin(struct wrep_file *f) REQUIRES(f->db->lock);
/* Closes the database's files, unless a pin, a transaction or unsynced writes still keep them open. */
void wrep_db_close_unpinned(struct wrep_db *db) REQUIRES(db->lock);
/* Is a backing file of `size_bytes` certainly too short? A database's later pages may be unwritten, or in its -wal. */
bool wrep_db_is_cut(const struct wrep_db *db, uint64_t size_bytes) REQUIRES(db->lock);
/* Reports the database file as missing, which starts a repair. No lock held. */
void wrep_db_missing(struct wrep_db *db);
/* Is `error` EMFILE or ENFILE? Then it counts the shortage, and logs it at most once a minute. */
bool wrep_out_of_descriptors(struct wrep *w, int error, const char *name);
/* Are more than WREP_UNSYNCED_MAX idle databases unsynced? The snapshotter then syncs and closes some. */
bool wrep_unsynced_many(struct wrep *w);
/* Closes the files that an undecided commit has kept open, once it is decided. Forgets them if the
 * applier has removed the database meanwhile. */
void wrep_db_settled(struct wrep_db *db) REQUIRES(db->lock);

/* As wrep_db_all() and WREP_EACH_DB(), for the databases that are open or have a transaction, and a few that had
 * recently. The cost does not depend on the others. */
int wrep_db_all_used(struct wrep *w, struct wrep_db ***out, size_t *count);
#define WREP_EACH_USED_DB(db, w) WREP_EACH_DB_OF(db, w, wrep_db_all_used)
/* Lists the database as used, as every pin does. 0 or -ENOMEM. */
int wrep_db_note_use(struct wrep_db *db) REQUIRES(db->lock);
/* Removes the databases that are no longer in use from the list of used ones. No lock held. [snapshotter] */
void wrep_used_prune(struct wrep *w);

/* So many idle databases may be unsynced. */
#define WREP_UNSYNCED_MAX 64
/* Takes the oldest idle, unsynced database off its queue, if there are more than `max`. A reference, or NULL. */
struct wrep_db *wrep_unsynced_pop(struct wrep *w, unsigned max);

/* ---- removed files ------------------------------------------------------------------------------ */

/* Is it a removed database that lacks a commit, and that connections can still read? */
bool wrep_db_shows_old_rows(const struct wrep_db *db) REQUIRES(db->lock);

/* Can a read miss a commit that the files lack? */
static inline bool wrep_db_lag_counts(const struct wrep_db *db) REQUIRES(db->lock)
{
	return db->life == WREP_LIVE || wrep_db_shows_old_rows(db);
}

/* Precedes a revocation, so that no read is on its way through the kernel's cache when reads begin to fail: as struct wrep_host's
 * `bypass_cache`. If it has returned true and no revocation follows, call it again without `on`.
 * It takes a moment, in which a writer could commit. So it does nothing beside a transaction. [applier; no lock held] */
bool wrep_db_bypass_cache(struct wrep_db *db, bool on);

/* The kernel looks a name up in one request, and opens the file in another. A regular file or link that is removed in between
 * *lingers*: its descriptor stays open, so the call goes on with the file that it has found, as on a local disk.
 *
 * That ends with the last reference, when the kernel forgets the file. The kernel need never forget one that another node has
 * removed, so it is asked to every few seconds. Where it cannot be asked, the lingering ends then, unless the file is open.
 * An inotify watch keeps it from forgetting, so a minute is the limit. A later call gets ESTALE, and the kernel repeats it.
 */

/* May this removed file stay open for calls that have found it just before? Only a sound file that is no database may. The
 * kernel keeps a database's name, and only ESTALE tells it of the removal. */
bool wrep_db_may_linger(const struct wrep_db *db) REQUIRES(db->lock);
/* Keeps the backing file of a file that is being removed open, so that it *lingers* for calls that have already looked it
 * up. `is_late`: a stale lookup may have found it after its removal had returned elsewhere, so it admits no change. Does
 * nothing if descriptors or memory are scarce. Takes the lock. [applier] */
void wrep_db_linger(struct wrep_db *db, bool is_late);
/* Is the file removed but still kept open, so that a call which has found it by a path may go on? `changes`: the call may
 * write, or set attributes. */
bool wrep_file_lingers(const struct wrep_file *f, bool changes) REQUIRES(f->db->lock);
/* Asks the kernel to forget the removed files that have been kept open for long enough, or closes them. No lock held.
 * [snapshotter] */
void wrep_lingering_prune(struct wrep *w);

/* ---- growth ------------------------------------------------------------------------------------- */

/* A regular file that grows without the kernel's knowledge keeps its previous size for a moment.
 *
 * The kernel caches the last page of a file with zeros behind the end. A reader that follows the file (tail -f) asks for the
 * size, and reads up to there from the cache. So the new size must not show before that page is dropped.
 *
 * The page is dropped once more after the new size shows: the kernel may have learned the previous size in between, and
 * zeroed what lies behind it.
 */

/* The size as applications here have written it, with what is not committed. 0 if it cannot be read. The database is pinned,
 * and db->lock held. */
uint64_t wrep_growth_size(const struct wrep_db *db) REQUIRES(db->lock);
/* Makes the file appear no longer than `size_bytes` until wrep_growth_show(). Calls may overlap. */
void wrep_growth_hide(struct wrep_db *db, uint64_t size_bytes) REQUIRES(db->lock);
void wrep_growth_show(struct wrep_db *db); /* any thread; takes no lock */
/* Lowers the size in `st` to the one that wrep_growth_hide() shows, while that is in force. */
void wrep_growth_limit(const struct wrep_db *db, struct stat *st) REQUIRES(db->lock);

/* ---- during a rename ---------------------------------------------------------------------------- */

/* The stand-in that applications see while a database is renamed.
 *
 * Its former files are detached by then, and its -wal is being checkpointed, which may take a
 * while. So no file could be opened, checked or synced. But the name still has a database: a lookup
 * finds the stand-in, and an open waits until the name has changed.
 */

struct wrep_seen {
	struct wrep_file *file; /* a reference; it is none of db->files */
	struct stat st;		/* of the database file, as it was */
};

/* Makes a stand-in for the open database file `former`, which is about to go. Without memory, the
 * name leads nowhere. [applier] */
void wrep_seen_begin(struct wrep_db *db, const struct wrep_file *former) REQUIRES(db->lock);
/* Revokes the stand-in, when the rename is done or has failed. The kernel has cached nothing of it,
 * because it did not count as a database (wrep_file_is_database()). */
void wrep_seen_end(struct wrep_db *db) REQUIRES(db->lock);
/* As wrep_db_file(), but returns the stand-in for the database file during a rename. */
struct wrep_file *wrep_db_seen(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);

static inline bool wrep_seen_is(const struct wrep_db *db, const struct wrep_file *f)
	REQUIRES(db->lock)
{
	return db->extra->seen && db->extra->seen->file == f;
}

#endif
