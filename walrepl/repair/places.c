/* See places.h. Files may have exchanged their names, so all leave the old ones before any gets its new one. */
#include "repair/places.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/wrep.h"
#include "db/announce.h"
#include "db/db.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/state_files.h"
#include "db/table.h"
#include "durable.h"
#include "local/undecided.h"
#include "record/manifest.h"
#include "scope.h"
#include "snapshot/restore.h"

void wrep_places_add(struct wrep_manifest *places, uint64_t id, const char *name)
{
	const char *copy = wrep_manifest_keep(places, name, strlen(name));
	struct wrep_manifest_db *place = copy ? wrep_manifest_add(places) : NULL;

	if (place)
		*place = (struct wrep_manifest_db){.id = id, .name = copy};
}

/* The name that `m` has for the file, unless that is `name`; or NULL. */
static const char *other_name(const struct wrep_manifest *m, uint64_t id, const char *name)
{
	const struct wrep_manifest_db *d = wrep_manifest_find(m, id);

	return d && strcmp(d->name, name) != 0 ? d->name : NULL;
}

/* Renames the backing file to moved-ID. 0; -ENOENT: no file is there; -EEXIST: moved-ID exists; -errno. */
static int move_aside(struct wrep *w, uint64_t id, const char *name)
{
	char moved[WREP_MOVED_SIZE];
	struct stat st;

	if (fstatat(w->config.data_fd, name, &st, AT_SYMLINK_NOFOLLOW) < 0 || !S_ISREG(st.st_mode))
		return -ENOENT;
	wrep_moved_name(moved, id);
	if (renameat2(w->config.data_fd, name, w->config.state_fd, moved, RENAME_NOREPLACE) < 0)
		return -errno;
	return 0;
}

/* ---- files that nobody has open ------------------------------------------------------------------- */

/* Does a kept file have the ID or the name? */
static bool is_kept(struct wrep *w, const struct wrep_manifest_db *place)
{
	struct wrep_db *db = wrep_db_by_id(w, place->id);

	if (!db)
		db = wrep_db_by_name(w, place->name);
	wrep_db_unref(db);
	return db;
}

static bool are_siblings(const char *a, const char *b)
{
	const char *end_a = strrchr(a, '/'), *end_b = strrchr(b, '/');

	if (!end_a || !end_b)
		return end_a == end_b;
	return end_a - a == end_b - b && memcmp(a, b, (size_t)(end_a - a)) == 0;
}

/* Syncs the directories that files have left, so that no power cut brings an old name back as a second link. 0 or -errno. */
static int sync_old_names(struct wrep *w, const struct wrep_manifest *places,
			  const struct wrep_manifest *m)
{
	const char *synced = NULL;

	for (size_t i = 0; i < places->count; i++) {
		const char *name = places->dbs[i].name;
		int rc;

		if (!other_name(m, places->dbs[i].id, name) ||
		    (synced && are_siblings(synced, name)))
			continue;
		rc = rlog_sync_parent(w->config.data_fd, name);
		if (rc && rc != -ENOENT && rc != -ENOTDIR)
			return rc;
		synced = name;
	}
	return 0;
}

static void move_closed(struct wrep *w, const struct wrep_manifest *places,
			const struct wrep_manifest *m)
{
	for (size_t i = 0; i < places->count; i++) {
		const struct wrep_manifest_db *place = &places->dbs[i];

		if (other_name(m, place->id, place->name) && !is_kept(w, place))
			(void)move_aside(w, place->id, place->name); /* or it is fetched */
	}
}

/* ---- kept files ----------------------------------------------------------------------------------- */

static int pin(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->files[WREP_DB] ? wrep_db_pin(db, true) : -ENOENT;
}

static void unpin(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	wrep_db_unpin(db);
}

/* Moves a kept file aside, and hides its name. After 0 it is pinned, since no name leads to its file. */
static int take_name(struct wrep_db *db)
{
	int rc = pin(db);

	if (rc)
		return rc;
	rc = move_aside(db->w, db->id, db->name);
	if (rc) {
		unpin(db);
		return rc;
	}
	wrep_db_hide(db, 0);
	wrep_announce_name(db->w, db->name);
	return 0;
}

static int show_as(struct wrep_db *db, const char *name)
{
	int rc;

	pthread_mutex_lock(&db->w->lock);
	pthread_mutex_lock(&db->lock);
	rc = db->files[WREP_DB] ? wrep_db_set_name(db, name) : -ENOENT;
	if (!rc) {
		wrep_db_file_renamed(db);
		wrep_db_show_locked(db);
	}
	pthread_mutex_unlock(&db->lock);
	pthread_mutex_unlock(&db->w->lock);
	return rc;
}

static int give_name(struct wrep_db *db, const char *name)
{
	struct wrep *w = db->w;
	struct wrep_db *other = wrep_db_by_name(w, name);
	int rc;

	wrep_db_unref(other);
	if (other)
		return -EBADMSG; /* the manifest has the name twice */
	wrep_retired_note(w, name);
	rc = wrep_moved_place(w, db->id, name, 0);
	if (!rc)
		rc = show_as(db, name);
	if (rc)
		return rc;
	wrep_local_yield(w, name, false);
	wrep_announce_file(db);
	return 0;
}

static int move_kept(struct wrep *w, const struct wrep_manifest *m,
		     void (*retire)(struct wrep_db *db, const char *cause))
{
	static const char cause[] = "it was renamed, and the disk has refused that";
	AUTO_FREE struct wrep_db **all = NULL;
	size_t count, moving = 0;
	int rc;

	if (wrep_db_all(w, &all, &count) < 0)
		return -ENOMEM;
	for (size_t i = 0; i < count; i++) {
		struct wrep_db *db = all[i];
		const bool moves = other_name(m, db->id, db->name);

		if (moves && !take_name(db)) {
			all[moving++] = db;
			continue;
		}
		if (moves)
			retire(db, cause);
		wrep_db_unref(db);
	}
	rc = moving ? wrep_dirs_prepare(w, m, false) : 0;
	for (size_t i = 0; i < moving; i++) {
		struct wrep_db *db = all[i];
		const bool has_failed = rc || give_name(db, other_name(m, db->id, db->name));

		unpin(db);
		if (has_failed)
			retire(db, cause);
		wrep_db_unref(db);
	}
	return rc;
}

int wrep_places_follow(struct wrep *w, struct wrep_manifest *places, const struct wrep_manifest *m,
		       void (*retire)(struct wrep_db *db, const char *cause))
{
	int rc;

	move_closed(w, places, m);
	rc = move_kept(w, m, retire);
	if (!rc)
		rc = sync_old_names(w, places, m);
	if (rc)
		return rc;
	wrep_manifest_clear(places);
	for (size_t i = 0; i < m->count; i++)
		wrep_places_add(places, m->dbs[i].id, m->dbs[i].name);
	return 0;
}
