/* What the name of a file says, under the options that this node was mounted with, and with the databases that there
 * are. */
#include "db/naming.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <string.h>
#include "base/wrep.h"
#include "db/db.h"
#include "db/difference.h"
#include "db/namesakes.h"
#include "db/sides.h"
#include "db/table.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "unnamed.h"
#include "whole.h"

#define SECOND_WAL "-wal2"

/* SQLite's temporary files, and the daemon's own (unnamed.h). */
static const char *const builtin[] = {"etilqs_*", ".~dqlitefs-*", NULL};

static bool begins_like_database(struct wrep *w, const char *name)
{
	uint8_t head[WREP_MAGIC_BYTES];
	AUTO_CLOSE const int fd =
		openat(w->config.data_fd, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

	return fd >= 0 && !rlog_read_exact(fd, head, sizeof head, 0) &&
	       wrep_first_bytes(head, sizeof head, 0) == WREP_CONTENT_DATABASE;
}

bool wrep_name_replicates_bytes(struct wrep *w, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	struct wrep_db *db;

	if (w->config.replicates_files)
		return true;
	if (!wrep_names_is_side(name))
		return false;
	if (wrep_is_namesake(w, name) || wrep_names_kind(w->config.match, name, &kind, NULL))
		return true;
	db = wrep_names_split(name, &kind, base) ? wrep_db_by_name(w, base) : NULL;
	wrep_db_unref(db);
	return db && begins_like_database(w, base);
}

bool wrep_db_replicates_bytes(const struct wrep_db *db)
{
	struct wrep *w = db->w;

	return w->config.replicates_files || wrep_is_namesake(w, db->name) ||
	       wrep_any_side_is_taken(w, db->name) || wrep_path_is_staging(db->name);
}

/* As wrep_name_resolve(), if every glob and every empty file reserved the names of side files. */
static enum wrep_kind resolve_widely(struct wrep *w, const char *name, struct wrep_db **db)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	const bool by_glob = wrep_names_kind(w->config.match, name, &kind, base);
	const bool may_be_db = by_glob ? kind != WREP_STRAY : wrep_names_split(name, &kind, base);
	struct wrep_db *found = may_be_db ? wrep_db_by_name(w, base) : NULL;
	struct wrep_db *namesake = wrep_is_namesake(w, name) ? wrep_db_by_name(w, name) : NULL;
	bool has = found || namesake;

	if (namesake) {
		wrep_db_unref(found);
		found = namesake;
		kind = WREP_DB;
	}
	if (found && kind != WREP_DB) {
		pthread_mutex_lock(&found->lock);
		has = wrep_sides_may_exist(found);
		pthread_mutex_unlock(&found->lock);
	}
	if (db)
		*db = has ? found : NULL;
	if (!db || !has)
		wrep_db_unref(found);
	return by_glob || has ? kind : WREP_LOCAL;
}

/* What a file needs of the name of one of its side files. */
enum need { NEEDS_NOTHING, MAY_NEED_IT, NEEDS_IT };

static enum need need_of(struct wrep_db *db, enum wrep_kind kind)
{
	enum wrep_kind by_name;
	LOCK_SCOPE(db->lock);
	const bool is_plain = !wrep_sides_may_exist(db);

	if (!is_plain && (db->state.sum.page_count || db->txn.kind || db->local.wal_mode ||
			  db->files[kind == WREP_SUPER ? WREP_JOURNAL : kind]))
		return NEEDS_IT;
	if (is_plain || !db->opens)
		return NEEDS_NOTHING;
	if (kind == WREP_SUPER) /* the main database of a transaction over attached ones may be empty */
		return NEEDS_IT;
	if (db->users.connections && wrep_names_kind(db->w->config.match, db->name, &by_name, NULL) && by_name == WREP_DB)
		return NEEDS_IT;
	return MAY_NEED_IT;
}

static enum need need_beside(struct wrep *w, const char *name)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind kind;
	struct wrep_db *db;
	enum need need;

	if (!wrep_names_split(name, &kind, base) || kind == WREP_DB || wrep_is_namesake(w, name))
		return NEEDS_NOTHING;
	db = wrep_db_by_name(w, base);
	need = db ? need_of(db, kind) : NEEDS_NOTHING;
	wrep_db_unref(db);
	return need;
}

bool wrep_name_is_reserved(struct wrep *w, const char *name)
{
	return need_beside(w, name) == NEEDS_IT;
}

enum wrep_kind wrep_name_resolve(struct wrep *w, const char *name, struct wrep_db **db)
{
	struct wrep_db *found;
	enum wrep_kind kind = resolve_widely(w, name, &found);

	if (kind != WREP_DB && kind != WREP_LOCAL &&
	    (found ? need_of(found, kind) : need_beside(w, name)) == NEEDS_NOTHING)
		kind = WREP_LOCAL;
	if (!db || kind == WREP_LOCAL)
		wrep_db_unref(TAKE_POINTER(found));
	if (db)
		*db = found;
	return kind;
}

bool wrep_name_has_changed(struct wrep *w, const char *name, const struct wrep_db *db)
{
	struct wrep_db *now = wrep_db_by_name(w, name);
	const bool has = now && now != db;

	wrep_db_unref(now);
	return has;
}

/* Builds of SQLite that know journal_mode=WAL2 commit to another file, too, of which walrepl understands nothing. */
static bool is_second_wal(struct wrep *w, const char *name)
{
	const size_t len = strlen(name), end = strlen(SECOND_WAL);
	char base[WREP_PATH_MAX + 1];

	if (len <= end || len - end > WREP_PATH_MAX || strcmp(name + len - end, SECOND_WAL) != 0)
		return false;
	memcpy(base, name, len - end);
	base[len - end] = '\0';
	return wrep_name_resolve(w, base, NULL) == WREP_DB;
}

bool wrep_name_kind(struct wrep *w, const char *name, enum wrep_kind *kind)
{
	char base[WREP_PATH_MAX + 1];
	enum wrep_kind of;

	*kind = wrep_name_resolve(w, name, NULL);
	return !is_second_wal(w, name) &&
	       (*kind != WREP_LOCAL || wrep_names_split(name, &of, base) ||
		wrep_name_is_local(w, name));
}

bool wrep_name_is_side_file(struct wrep *w, const char *name)
{
	const enum wrep_kind kind = wrep_name_resolve(w, name, NULL);

	return kind != WREP_DB && kind != WREP_LOCAL;
}

bool wrep_name_is_left_over(struct wrep *w, const char *path, bool is_in_data)
{
	struct wrep_db *db;
	const enum wrep_kind kind = resolve_widely(w, path, &db);
	const bool is_used = db && ((kind == WREP_DB && is_in_data) || wrep_difference_of(db));

	wrep_db_unref(db);
	return kind != WREP_LOCAL && !is_used;
}

int wrep_name_admits_directory(struct wrep *w, const char *path)
{
	if (!wrep_names_path_valid(path, strlen(path)))
		return wrep_name_refusal(path);
	/* Else a database's side file might find its place taken. */
	return wrep_name_is_reserved(w, path) ? -EPERM : 0;
}

int wrep_name_refusal(const char *name)
{
	return wrep_names_refusal(name);
}

static bool matches(const char *const *globs, const char *name)
{
	for (; globs && *globs; globs++)
		if (fnmatch(*globs, name, 0) == 0)
			return true;
	return false;
}

bool wrep_name_may_be_local(struct wrep *w, const char *name)
{
	return wrep_names_path_valid(name, strlen(name)) &&
	       wrep_name_resolve(w, name, NULL) == WREP_LOCAL;
}

bool wrep_name_is_for_database(const char *const *match, const char *name)
{
	enum wrep_kind kind;

	return wrep_names_kind(match, name, &kind, NULL);
}

bool wrep_name_is_for_local(const struct wrep *w, const char *name)
{
	const char *slash = strrchr(name, '/'), *last = slash ? slash + 1 : name;

	return !wrep_name_is_for_database(w->config.match, name) &&
	       (matches(builtin, last) || matches(w->config.local_names, last));
}

bool wrep_name_is_local(struct wrep *w, const char *name)
{
	return wrep_name_may_be_local(w, name) &&
	       ((w->config.all_local && !wrep_name_replicates_bytes(w, name)) || wrep_name_is_for_local(w, name));
}
