/* The four files of each database: their incarnations, when they are open, and what applications see of them. */
#ifndef WALREPL_DB_FILES_H
#define WALREPL_DB_FILES_H

#include <sys/stat.h>
#include "db/db.h"
#include "db/table.h"

/* The database's file of `kind`, with a reference: the current incarnation, which is opened from the
 * backing directory if it is there; NULL if not. db->lock held. */
struct wrep_file *wrep_db_file(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* The open backing file `fd` is the database's of `kind` from now on, which owns it; -1: opened with the next
 * pin, `ino` is its inode then. 0 or -errno. db->lock held. */
int wrep_db_place_file(struct wrep_db *db, enum wrep_kind kind, int fd, ino_t ino)
	REQUIRES(db->lock);
/* The database has another name, and its file goes on with that. db->lock held. */
void wrep_db_file_renamed(struct wrep_db *db) REQUIRES(db->lock);
/* What wrep_db_take_file() took is the database's again, under the name that this has now. 0 or -errno: then who has pinned
 * the database meanwhile cannot use the file. db->lock held. */
int wrep_db_return_file(struct wrep_db *db, struct wrep_file *f) REQUIRES(db->lock);
/* Forget the current incarnation of a file (its name went), or of all. db->lock held. */
void wrep_db_forget_file(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
void wrep_db_forget_files(struct wrep_db *db) REQUIRES(db->lock);
/* It is the caller's from now on: a reference, or NULL. db->lock held. */
struct wrep_file *wrep_db_take_file(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);
/* So is the capture of its -wal, if there is one, which knows what that holds by now. db->lock held. */
struct wrep_capture *wrep_db_take_capture(struct wrep_db *db) REQUIRES(db->lock);
void wrep_db_backing_name(const struct wrep_db *db, enum wrep_kind kind,
			  char name[WREP_NAME_MAX + 16]);
/* Remove what lies there under the names of its side files: no database's. 0; -errno: one stays, and SQLite would
 * take it for that of the next database of this name. */
int wrep_side_files_remove(struct wrep *w, const char *db);
int wrep_dir_fd(const struct wrep *w, enum wrep_kind kind);

/* ---- pins --------------------------------------------------------------------------------------- */

int wrep_pins_new(struct wrep *w);   /* 0 or -ENOMEM */
void wrep_pins_free(struct wrep *w); /* no other thread is left */
/* How many descriptors the process may have, and how often it has run out of them. */
int wrep_descriptor_limit(const struct wrep *w);
unsigned wrep_descriptor_shortages(const struct wrep *w);
/* Until the counterpart the descriptors of all incarnations in db->files are there. 0; -ENOENT: the
 * database's own is gone from the data directory (wrep_db_missing()); -EMFILE; -errno. `internal`: not
 * for an application. db->lock held. */
int wrep_db_pin(struct wrep_db *db, bool internal) REQUIRES(db->lock);
void wrep_db_unpin(struct wrep_db *db) REQUIRES(db->lock);
/* The counterpart of the hold that an open of `f` took. db->lock held. */
void wrep_file_unpin(struct wrep_file *f) REQUIRES(f->db->lock);
/* Something that kept the files open has ended: close them if it was the last. db->lock held. */
void wrep_db_close_unpinned(struct wrep_db *db) REQUIRES(db->lock);
/* A hold found the database file missing: repair it. No lock held. */
void wrep_db_missing(struct wrep_db *db);
/* Does `error` say that there are no descriptors left? Then a line says so, now and then. */
bool wrep_out_of_descriptors(struct wrep *w, int error, const char *name);
/* Sync and close some of those that are idle, if they are many. Keeper only. */
bool wrep_unsynced_many(struct wrep *w);
/* The undecided transaction is decided: if the applier has removed the database meanwhile, let its files go.
 * db->lock held. */
void wrep_db_settled(struct wrep_db *db) REQUIRES(db->lock);

/* As wrep_db_all() and WREP_EACH_DB(), for the databases that are open or have a transaction, and a few that had
 * recently. The cost does not depend on the others. */
int wrep_db_all_used(struct wrep *w, struct wrep_db ***out, size_t *count);
#define WREP_EACH_USED_DB(db, w) WREP_EACH_DB_OF(db, w, wrep_db_all_used)
/* Forgets those that are no longer in use. No lock held. [snapshotter] */
void wrep_used_prune(struct wrep *w);

/* So many idle databases may be unsynced. */
#define WREP_UNSYNCED_MAX 64
/* The first of them if they are more than `max`, else NULL; a reference. */
struct wrep_db *wrep_unsynced_pop(struct wrep *w, unsigned max);

/* ---- removed files ------------------------------------------------------------------------------ */

/* Is it removed, so that it gets no more commits, while its handles still read the previous content? */
bool wrep_db_is_removed_and_readable(const struct wrep_db *db) REQUIRES(db->lock);
/* If so, their reads fail from now on, and it returns true. No lock held. [applier] */
bool wrep_db_revoke_removed(struct wrep_db *db);

/* The kernel looks a name up in one request, and opens the file in another. A regular file or link that is removed in between
 * *lingers*: its descriptor stays open, so the call goes on with the file that it has found, as on a local disk.
 *
 * That ends with the last reference, when the kernel forgets the file. The kernel need never forget one that another node has
 * removed, so it is asked to every few seconds. Where it cannot be asked, the lingering ends then, unless the file is open.
 * An inotify watch keeps it from forgetting, so a minute is the limit. A later call gets ESTALE, and the kernel repeats it.
 */

/* Is it removed, and no database? The kernel keeps a database's name, and only ESTALE tells it of the removal. */
bool wrep_db_may_linger(const struct wrep_db *db) REQUIRES(db->lock);
/* The backing file is about to lose its name. `is_late`: a stale lookup may have found it after its removal had returned on
 * another node, so it admits no change. Does nothing if descriptors or memory are scarce. Takes the lock. [applier] */
void wrep_db_linger(struct wrep_db *db, bool is_late);
/* May a call that has found the file by a path go on? `changes`: it may write, or set attributes. */
bool wrep_file_lingers(const struct wrep_file *f, bool changes) REQUIRES(f->db->lock);
/* Asks the kernel to forget those that are due, or closes them. No lock held. [snapshotter] */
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
/* The file appears no longer than `size_bytes` until wrep_growth_show(). Calls may overlap. db->lock held. */
void wrep_growth_hide(struct wrep_db *db, uint64_t size_bytes) REQUIRES(db->lock);
void wrep_growth_show(struct wrep_db *db); /* any thread; takes no lock */
/* Limits the size in `st` accordingly. db->lock held. */
void wrep_growth_limit(const struct wrep_db *db, struct stat *st) REQUIRES(db->lock);

/* ---- during a rename ---------------------------------------------------------------------------- */

/* What applications see of a database while its name changes.
 *
 * Its former files are nobody's any more by then, and what is in its -wal is on its way into the database file, which
 * may take a while. So there is none that could be opened, or checked, or made durable. But there is a database of that
 * name: who looks for it finds this, and who opens it waits until the name is another one.
 */

struct wrep_seen {
	struct wrep_file *file; /* a reference; it is none of db->files */
	struct stat st;		/* of the database file, as it was */
};

/* All with db->lock held. */

/* The database file, which is open, is about to go. Where memory is missing, the name leads nowhere then. [applier] */
void wrep_seen_begin(struct wrep_db *db, const struct wrep_file *former) REQUIRES(db->lock);
/* The name is another, or will not be. The kernel has kept nothing of what was seen: to it that was no
 * database (wrep_file_is_database()). */
void wrep_seen_end(struct wrep_db *db) REQUIRES(db->lock);
/* What has that kind: as wrep_db_file(), or this. */
struct wrep_file *wrep_db_seen(struct wrep_db *db, enum wrep_kind kind) REQUIRES(db->lock);

static inline bool wrep_seen_is(const struct wrep_db *db, const struct wrep_file *f)
	REQUIRES(db->lock)
{
	return db->extra->seen && db->extra->seen->file == f;
}

#endif
