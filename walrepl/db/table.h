/* The databases of this node, by name and by id, and their files. */
#ifndef WALREPL_DB_TABLE_H
#define WALREPL_DB_TABLE_H

#include <stddef.h>
#include "base/work.h"
#include "db/db.h"

/* ---- names that change -------------------------------------------------------------------------- */

/* A current or former name of a database or directory. Reading it needs no lock while its owner lives. */
struct wrep_name {
	struct wrep_name *former;
	char text[];
};

/* Adds a copy of `text` as the newest of `*names`, and returns it. NULL: no memory, nothing has changed. */
const char *wrep_name_add(struct wrep_name **names, const char *text);
void wrep_names_free(struct wrep_name *names);

/* ---- the children of a directory ---------------------------------------------------------------- */

/* What each directory contains, so that a listing costs its own names and not those of the whole mount.
 *
 * A table maps the path of a directory to its children. It knows a directory exactly as long as that has some. The caller
 * guards a table.
 */

struct wrep_children; /* a table; NULL: an empty one */

/* The struct of `type` whose field `member` is `child`. */
#define WREP_CHILD_OWNER(child, type, member) ((type *)((char *)(child)-offsetof(type, member)))

/* Add a child to the list of its directory, or remove it. `path` is that of the child, and the same for both calls. Adding
 * aborts without memory, as wrep_work_make() does. */
void wrep_children_add(struct wrep_children **table, const char *path, struct wrep_child *child);
void wrep_children_remove(struct wrep_children **table, const char *path, struct wrep_child *child);
/* The oldest child of the directory `path` ("": the top), or NULL; `next` leads to the others. `*count`: all of them. */
struct wrep_child *wrep_children_of(struct wrep_children *table, const char *path, size_t *count);

/* ---- the table ---------------------------------------------------------------------------------- */

int wrep_tables_new(struct wrep *w); /* 0 or -ENOMEM */
void wrep_tables_free(struct wrep *w);

struct wrep_db *wrep_db_ref(struct wrep_db *db);
void wrep_db_unref(struct wrep_db *db);
struct wrep_db *wrep_db_by_name(struct wrep *w, const char *name); /* a reference, or NULL */
/* As wrep_db_by_name(), but returns a hard link itself (links.h), which is what an entry about that name needs. */
struct wrep_db *wrep_db_record(struct wrep *w, const char *name);
struct wrep_db *wrep_db_by_id(struct wrep *w, uint64_t id);
/* Create a database and enter it into the table of IDs (NULL: out of memory), or take it out, so that no entry finds it. */
struct wrep_db *wrep_db_new(struct wrep *w, const char *name, uint64_t id); /* NULL: no memory */
void wrep_db_remove(struct wrep_db *db);
/* Add the database to the names that applications see, or remove it, as of entry `index`. Both may be repeated. [applier] */
void wrep_db_show(struct wrep_db *db, uint64_t index);
void wrep_db_hide(struct wrep_db *db, uint64_t index);
void wrep_db_show_locked(struct wrep_db *db) REQUIRES(db->w->lock);
void wrep_db_hide_locked(struct wrep_db *db) REQUIRES(db->w->lock);
/* Set and get the index of the entry that the shown names are as of. */
void wrep_names_as_of(struct wrep *w, uint64_t index) REQUIRES(w->lock);
uint64_t wrep_names_index(const struct wrep *w) REQUIRES(w->lock);
size_t wrep_db_shown_count(const struct wrep *w) REQUIRES(w->lock);
/* How many files and directories are shown. `*path_bytes`: the total length of their paths. */
size_t wrep_names_count(struct wrep *w, size_t *path_bytes);
/* Renames a database that is not shown. w->lock held. 0 or -ENOMEM. [applier] */
int wrep_db_set_name(struct wrep_db *db, const char *name);
/* Iterates over the shown databases, as wrep_map_next() does, without a reference. Hold w->lock throughout. */
struct wrep_db *wrep_db_next_shown(const struct wrep *w, uint32_t *position) REQUIRES(w->lock);
/* Snapshot of all databases, also of removed ones whose name is still there: references in a malloc'd
 * array. */
int wrep_db_all(struct wrep *w, struct wrep_db ***out, size_t *count);
/* Runs the body with `db` set to each of wrep_db_all(), or to none when memory is short. It must not leave the loop early.
 * There may be hundreds of thousands: what runs often takes WREP_EACH_USED_DB() of db/files.h. */
#define WREP_EACH_DB(db, w) WREP_EACH_DB_OF(db, w, wrep_db_all)
#define WREP_EACH_DB_OF(db, w, lister) \
	for (struct wrep_db_walk walk_ = {.list = (lister)}; ((db) = wrep_db_walk_next(&walk_, w));)
struct wrep_db_walk {
	int (*list)(struct wrep *w, struct wrep_db ***out, size_t *count);
	struct wrep_db **all;
	size_t count, next;
};
struct wrep_db *wrep_db_walk_next(struct wrep_db_walk *walk, struct wrep *w);
/* Marks the database as REMOVED or RETIRED, which it may be already. */
void wrep_db_end(struct wrep_db *db, enum wrep_life life) REQUIRES(db->lock);
bool wrep_db_is_removed(struct wrep_db *db); /* or retired. Takes the lock */
/* Does the applier skip the entries for its content? Yes once it is retired, or removed and not a
 * regular file that applications can still read. */
bool wrep_db_is_passed_over(const struct wrep_db *db) REQUIRES(db->lock);
bool wrep_db_passes_over(struct wrep_db *db); /* as above, and takes the lock */
/* Notes that a rename is about to replace the file. Takes the lock. */
void wrep_db_will_be_replaced(struct wrep_db *db);
/* Makes the file a symbolic link to these `len` bytes. 0 or -ENOMEM. */
int wrep_db_make_link(struct wrep_db *db, const char *target, size_t len);
/* Records that the files now show `version`, which entry `index` led to. */
void wrep_db_shows(struct wrep_db *db, uint64_t version, uint64_t index, bool wal_mode)
	REQUIRES(db->lock);
/* Do the files lack committed transactions? False while this node has an undecided commit to the database. */
bool wrep_db_lags(const struct wrep_db *db) REQUIRES(db->lock);
uint64_t wrep_db_lag(const struct wrep_db *db) REQUIRES(db->lock); /* how many */
/* Retires the database for a snapshot transfer, which brings it again. Does nothing to a kept one. Takes the lock. */
void wrep_db_retire(struct wrep_db *db);

/* As wrep_work_make(), with a reference to `db`. The work is in no lane yet. */
void *wrep_db_work_make(size_t size, const struct wrep_work_ops *ops, struct wrep_db *db);

#endif
