/* The databases and the incarnations of their files: who refers to what, and for how long.
 *
 * Each of the two tables holds one reference to a database. It is in that of ids from the entry that
 * creates it to the one that removes it, and in that of names while applications see it, which the applier
 * brings about a little later. It lives on while files, queued work or undecided transactions refer to it. A database holds
 * one reference to the current incarnation of each of its files, and every file one to its database;
 * wrep_db_forget_file() is what unties the two.
 */
#include "db/table.h"

#include <assert.h>
#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include "base/wrep.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/held.h"
#include "db/inside.h"
#include "db/links.h"
#include "db/namesakes.h"
#include "db/previous.h"
#include "db/spool.h"
#include "db/state_files.h"
#include "db/users.h"
#include "hash.h"
#include "pages/capture.h"
#include "pages/overlay.h"
#include "state/version.h"

/* ---- names that change -------------------------------------------------------------------------- */

const char *wrep_name_add(struct wrep_name **names, const char *text)
{
	struct wrep_name *n = malloc(sizeof *n + strlen(text) + 1);

	if (!n)
		return NULL;
	strcpy(n->text, text);
	n->former = *names;
	*names = n;
	return n->text;
}

/* The name whose text wrep_name_add() has returned. */
static struct wrep_name *name_of(const char *text)
{
	return (struct wrep_name *)(text - offsetof(struct wrep_name, text));
}

void wrep_names_free(struct wrep_name *names)
{
	while (names) {
		struct wrep_name *former = names->former;

		free(names);
		names = former;
	}
}

/* ---- the children of a directory ---------------------------------------------------------------- */

/* A hash table of directories, each with a doubly linked list. */

struct directory {
	UT_hash_handle hh;
	struct wrep_child *first, *last;
	size_t count;
	char path[]; /* of the directory, without a NUL */
};

/* It exists while it has a child. */
struct wrep_children {
	struct directory *directories;
	size_t count, path_bytes;
};

static size_t directory_length(const char *path)
{
	const char *slash = strrchr(path, '/');

	return slash ? (size_t)(slash - path) : 0;
}

static struct directory *find(const struct wrep_children *table, const char *path, size_t len)
{
	struct directory *dir = NULL;

	if (table)
		HASH_FIND(hh, table->directories, path, len, dir);
	return dir;
}

void wrep_children_add(struct wrep_children **table, const char *path, struct wrep_child *child)
{
	const size_t len = directory_length(path);
	struct directory *dir = find(*table, path, len);

	if (!*table)
		*table = calloc(1, sizeof **table);
	if (!*table)
		abort();
	if (!dir) {
		dir = calloc(1, sizeof *dir + len);
		if (!dir)
			abort();
		memcpy(dir->path, path, len);
		HASH_ADD_KEYPTR(hh, (*table)->directories, dir->path, len, dir);
		if (!dir->hh.tbl)
			abort();
	}
	(*table)->count++;
	(*table)->path_bytes += strlen(path);
	*child = (struct wrep_child){.previous = dir->last};
	*(dir->last ? &dir->last->next : &dir->first) = child;
	dir->last = child;
	dir->count++;
}

void wrep_children_remove(struct wrep_children **table, const char *path, struct wrep_child *child)
{
	struct directory *dir = find(*table, path, directory_length(path));

	assert(dir);
	assert(child == (child->previous ? child->previous->next : dir->first));
	assert(child == (child->next ? child->next->previous : dir->last));
	*(child->previous ? &child->previous->next : &dir->first) = child->next;
	*(child->next ? &child->next->previous : &dir->last) = child->previous;
	if (!--dir->count) {
		HASH_DELETE(hh, (*table)->directories, dir);
		free(dir);
	}
	(*table)->path_bytes -= strlen(path);
	if (!--(*table)->count) {
		assert(!(*table)->directories && !(*table)->path_bytes);
		free(*table);
		*table = NULL;
	}
}

/* The children of all directories; `*path_bytes`: the lengths of their paths, added up. */
static size_t children_total(const struct wrep_children *table, size_t *path_bytes)
{
	*path_bytes = table ? table->path_bytes : 0;
	return table ? table->count : 0;
}

struct wrep_child *wrep_children_of(struct wrep_children *table, const char *path, size_t *count)
{
	const struct directory *dir = find(table, path, strlen(path));

	*count = dir ? dir->count : 0;
	return dir ? dir->first : NULL;
}

/* ---- the table -------------------------------------------------------------------------------- */

int wrep_tables_new(struct wrep *w)
{
	w->tables = calloc(1, sizeof(struct wrep_tables));
	return w->tables ? wrep_namesakes_new(w) : -ENOMEM;
}

void wrep_tables_free(struct wrep *w)
{
	wrep_namesakes_free(w);
	free(w->tables);
}

struct wrep_db *wrep_db_ref(struct wrep_db *db)
{
	const unsigned before = atomic_fetch_add_explicit(&db->refs, 1, memory_order_relaxed);

	assert(before);
	return db;
}

/* The names that renames gave the database, newest first; or NULL. */
static struct wrep_name *later_names(const struct wrep_db *db)
{
	return db->name == db->first_name ? NULL : name_of(db->name);
}

void wrep_db_unref(struct wrep_db *db) UNCHECKED /* the last reference needs no lock */
{
	if (!db || atomic_fetch_sub(&db->refs, 1) != 1)
		return;
	assert(!db->conn && !db->pending);
	/* Whatever holds one of these holds a reference. */
	assert(!db->listing.shown && !db->listing.known);
	assert(!db->listing.is_idle && !db->listing.is_used);
	assert(!db->files[WREP_DB] && !db->files[WREP_WAL]);
	assert(!db->sender.sending && !db->sender.due);
	wrep_overlay_close(db->overlay);
	if (db->capture)
		wrep_capture_close(db->capture);
	db->up->db_freed(db); /* `w` may be gone */
	wrep_copiers_free(db);
	while (db->local.unapplied)
		wrep_spool_applied(db, db->local.unapplied);
	while (db->extra->backlog) {
		struct wrep_backlog *former = db->extra->backlog->former;

		/* Its file stays: the next start may need it. */
		wrep_backlog_unref(db->extra->backlog);
		wrep_db_extra(db)->backlog = former;
	}
	wrep_spool_unref(wrep_spool_take(wrep_version_take_parts(&db->state)));
	wrep_version_clear(&db->state);
	pthread_mutex_destroy(&db->lock);
	wrep_extra_free(db);
	free(db->writing);
	if (wrep_db_is_hard_link(db))
		wrep_db_unref(wrep_links_follow(db));
	free(db->link);
	wrep_xattr_free(&db->listing.xattrs);
	wrep_names_free(later_names(db));
	free(db);
}

static bool has_name(const void *db, const void *name)
{
	return strcmp(((const struct wrep_db *)db)->name, name) == 0;
}

static bool has_id(const void *db, const void *id)
{
	return ((const struct wrep_db *)db)->id == *(const uint64_t *)id;
}

struct wrep_db *wrep_db_record(struct wrep *w, const char *name)
{
	struct wrep_db *db;

	pthread_mutex_lock(&w->lock);
	db = wrep_map_find(&w->tables->by_name, name, strlen(name), has_name);
	if (db)
		wrep_db_ref(db);
	pthread_mutex_unlock(&w->lock);
	return db;
}

struct wrep_db *wrep_db_by_name(struct wrep *w, const char *name)
{
	struct wrep_db *record = wrep_db_record(w, name), *db = wrep_links_follow(record);

	if (db != record) {
		wrep_db_ref(db);
		wrep_db_unref(record);
	}
	return db;
}

struct wrep_db *wrep_db_by_id(struct wrep *w, uint64_t id)
{
	struct wrep_db *db;

	pthread_mutex_lock(&w->lock);
	db = wrep_map_find(&w->tables->by_id, &id, sizeof id, has_id);
	if (db)
		wrep_db_ref(db);
	pthread_mutex_unlock(&w->lock);
	return db;
}

struct wrep_db *wrep_db_next_shown(const struct wrep *w, uint32_t *position)
{
	return wrep_map_next(&w->tables->by_name, position);
}

/* Stores references to all databases in `all`, and returns their count. */
static size_t collect(struct wrep *w, struct wrep_db **all) REQUIRES(w->lock)
{
	struct wrep_db *db;
	size_t n = 0;

	for (uint32_t at = 0; (db = wrep_map_next(&w->tables->by_id, &at)); n++)
		all[n] = wrep_db_ref(db);
	for (uint32_t at = 0; (db = wrep_db_next_shown(w, &at));)
		if (!db->listing.known)
			all[n++] = wrep_db_ref(db);
	return n;
}

struct wrep_db *wrep_db_walk_next(struct wrep_db_walk *walk, struct wrep *w)
{
	if (!walk->next && walk->list(w, &walk->all, &walk->count) < 0)
		*walk = (struct wrep_db_walk){0};
	if (walk->next)
		wrep_db_unref(walk->all[walk->next - 1]);
	if (walk->next < walk->count)
		return walk->all[walk->next++];
	free(walk->all);
	return NULL;
}

int wrep_db_all(struct wrep *w, struct wrep_db ***out, size_t *count)
{
	struct wrep_db **all;

	pthread_mutex_lock(&w->lock);
	all = malloc(((size_t)w->tables->by_id.count + w->tables->by_name.count + 1) * sizeof *all);
	if (!all) {
		pthread_mutex_unlock(&w->lock);
		return -ENOMEM;
	}
	*count = collect(w, all);
	pthread_mutex_unlock(&w->lock);
	*out = all;
	return 0;
}

int wrep_db_set_name(struct wrep_db *db, const char *name)
{
	struct wrep_name *names = later_names(db);
	const char *fresh = wrep_name_add(&names, name);

	assert(!db->listing.shown); /* the name is its key */
	if (!fresh)
		return -ENOMEM;
	atomic_store(&db->name, fresh);
	return 0;
}

/* A new database enters the table of ids, which holds one reference. */
struct wrep_db *wrep_db_new(struct wrep *w, const char *name,
			    uint64_t id) UNCHECKED /* nobody else knows it yet */
{
	struct wrep_db *db = calloc(1, sizeof *db + strlen(name) + 1);

	if (!db)
		return NULL;
	db->name = strcpy(db->first_name, name);
	atomic_init(&db->refs, 1);
	db->w = w;
	db->up = w->up;
	db->id = db->local.index = id;
	wrep_extra_init(db);
	wrep_version_init(&db->state, id);
	pthread_mutex_init(&db->lock, NULL);
	pthread_mutex_lock(&w->lock);
	db->listing.known = true;
	if (wrep_map_add(&w->tables->by_id, &id, sizeof id, db))
		abort(); /* as wrep_work_make() */
	pthread_mutex_unlock(&w->lock);
	return db;
}

int wrep_db_make_link(struct wrep_db *db, const char *target, size_t len)
{
	db->link = strndup(target, len);
	return db->link ? 0 : -ENOMEM;
}

void wrep_db_remove(struct wrep_db *db)
{
	struct wrep *w = db->w;
	bool known;

	pthread_mutex_lock(&w->lock);
	known = db->listing.known;
	db->listing.known = false;
	if (known && wrep_db_is_hard_link(db))
		wrep_links_remove(db);
	if (known)
		wrep_map_remove(&w->tables->by_id, &db->id, sizeof db->id, db);
	pthread_mutex_unlock(&w->lock);
	if (known)
		wrep_db_unref(db);
}

void wrep_db_show_locked(struct wrep_db *db)
{
	struct wrep *w = db->w;
	const char *name = db->name; /* lasts as long as the database */

	if (db->listing.shown)
		return;
	db->listing.shown = true;
	if (wrep_db_is_hard_link(db))
		wrep_links_show(db);
	wrep_db_ref(db);
	if (wrep_map_add(&w->tables->by_name, name, strlen(name), db))
		abort(); /* as wrep_work_make() */
	wrep_namesakes_add(w, name);
	wrep_children_add(&w->tables->files_by_dir, name, &db->listing.in_dir);
}

void wrep_db_hide_locked(struct wrep_db *db)
{
	if (!db->listing.shown)
		return;
	db->listing.shown = false;
	if (wrep_db_is_hard_link(db))
		wrep_links_hide(db);
	wrep_map_remove(&db->w->tables->by_name, db->name, strlen(db->name), db);
	wrep_namesakes_remove(db->w, db->name);
	wrep_children_remove(&db->w->tables->files_by_dir, db->name, &db->listing.in_dir);
	wrep_db_unref(db); /* never the last: the caller has one */
}

size_t wrep_db_shown_count(const struct wrep *w)
{
	return w->tables->by_name.count;
}

size_t wrep_names_count(struct wrep *w, size_t *path_bytes)
{
	size_t count, file_bytes, dir_bytes;

	pthread_mutex_lock(&w->lock);
	count = children_total(w->tables->files_by_dir, &file_bytes) +
		children_total(w->tables->dirs_by_dir, &dir_bytes);
	pthread_mutex_unlock(&w->lock);
	*path_bytes = file_bytes + dir_bytes;
	return count;
}

uint64_t wrep_names_index(const struct wrep *w)
{
	return w->tables->names_index;
}

void wrep_names_as_of(struct wrep *w, uint64_t index)
{
	w->tables->names_index = index;
}

void wrep_db_show(struct wrep_db *db, uint64_t index)
{
	pthread_mutex_lock(&db->w->lock);
	wrep_db_show_locked(db);
	db->w->tables->names_index = index;
	pthread_mutex_unlock(&db->w->lock);
}

void wrep_db_hide(struct wrep_db *db, uint64_t index)
{
	struct wrep *w = db->w;

	pthread_mutex_lock(&w->lock);
	wrep_db_hide_locked(db);
	w->tables->names_index = index;
	pthread_mutex_unlock(&w->lock);
}

/* ---- state ------------------------------------------------------------------------------------ */

void wrep_db_end(struct wrep_db *db, enum wrep_life life)
{
	/* No entry finds it once a fetch has retired it. */
	assert(life != WREP_LIVE && life >= db->life);
	db->life = life;
	if (life == WREP_REMOVED && (db->local.lost || db->local.is_suspect))
		wrep_substitute_remove(db->w, db->id);
	wrep_db_set_sumfile(db, WREP_SUMFILE_NONE);
	wrep_previous_add(db, db->files[WREP_DB]);
}

bool wrep_db_is_passed_over(const struct wrep_db *db)
{
	return db->life == WREP_RETIRED ||
	       (db->life == WREP_REMOVED && !db->names.is_replaced && !db->names.is_completed);
}

bool wrep_db_passes_over(struct wrep_db *db)
{
	bool passes;

	pthread_mutex_lock(&db->lock);
	passes = wrep_db_is_passed_over(db);
	pthread_mutex_unlock(&db->lock);
	return passes;
}

void wrep_db_will_be_replaced(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	db->names.is_replaced = wrep_db_keeps_users(db);
	pthread_mutex_unlock(&db->lock);
}

bool wrep_db_is_removed(struct wrep_db *db)
{
	bool removed;

	pthread_mutex_lock(&db->lock);
	removed = db->life != WREP_LIVE;
	pthread_mutex_unlock(&db->lock);
	return removed;
}

void wrep_db_shows(struct wrep_db *db, uint64_t version, uint64_t index, bool wal_mode)
{
	assert(version >= db->local.version);
	assert(version <= db->state.version);
	db->local.version = version;
	db->local.index = index;
	db->local.wal_mode = wal_mode;
	wrep_held_retire(db);
}

bool wrep_db_lags(const struct wrep_db *db)
{
	return !db->pending && !wrep_db_is_current(db);
}

uint64_t wrep_db_lag(const struct wrep_db *db)
{
	const bool is_ahead = db->local.version > db->state.version;

	assert(!is_ahead || wrep_db_is_kept(db)); /* of the leader's snapshot */
	return wrep_db_lags(db) && !is_ahead ? db->state.version - db->local.version : 0;
}

void wrep_db_retire(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	if (!wrep_db_is_kept(db))
		wrep_db_end(db, WREP_RETIRED);
	pthread_mutex_unlock(&db->lock);
}

void *wrep_db_work_make(size_t size, const struct wrep_work_ops *ops, struct wrep_db *db)
{
	static const struct wrep_work_db_ops db_ops = {wrep_db_retire, wrep_db_unref};
	struct wrep_work *work = wrep_work_make(size, ops);

	work->db = wrep_db_ref(db);
	work->db_ops = &db_ops;
	return work;
}
