/* What a name or an open file refers to at present: which file, of which kind, and whether its handles still count. */
#include <errno.h>
#include <string.h>
#include "db/files.h"
#include "db/links.h"
#include "db/naming.h"
#include "db/sides.h"
#include "db/table.h"
#include "db/users.h"
#include "file/file.h"
#include "local/local.h"
#include "local/undecided.h"
#include "locals.h"
#include "scope.h"
#include "sqlite/names.h"

/* The file `kind` of the database as applications see it, with a reference; or NULL. */
static struct wrep_file *seen(struct wrep_db *db, enum wrep_kind kind)
{
	LOCK_SCOPE(db->lock);

	return wrep_db_seen(db, kind);
}

/* Notes that a lookup has found `f` by its hard link `name`. False: no hard link to it has that name any more. The note
 * comes before the last look, so an applier that moves the link afterwards finds it (names/hard_link.h). */
static bool note_hard_link(struct wrep_file *f, const char *name)
{
	struct wrep_db *db = f->db, *link = wrep_db_record(db->w, name), *still = NULL;
	bool holds = link != db && wrep_links_follow(link) == db;

	if (holds) {
		pthread_mutex_lock(&db->lock);
		if (db->files[WREP_DB] == f)
			wrep_links_note_lookup(link, f);
		pthread_mutex_unlock(&db->lock);
		still = wrep_db_record(db->w, name);
		holds = still == link;
	}
	wrep_db_unref(still);
	wrep_db_unref(link);
	return holds;
}

int wrep_lookup(struct wrep *w, const char *name, struct wrep_file **out)
{
	struct wrep_db *db;
	const enum wrep_kind kind = wrep_name_resolve(w, name, &db);
	/* With an entry that is not applied yet. Or a snapshot transfer has taken the file, and is about to hide its name. */
	const bool may_come = db ? kind == WREP_DB : kind != WREP_SUPER;
	int rc;

	*out = db && kind != WREP_SUPER ? seen(db, kind) : NULL;
	if (*out) {
		const bool holds =
			kind != WREP_DB || !strcmp(db->name, name) || note_hard_link(*out, name);

		wrep_db_unref(db);
		if (holds)
			return 0;
		wrep_file_unref(*out);
		return wrep_lookup(w, name, out);
	}
	if (db && kind == WREP_DB)
		rc = wrep_name_has_changed(w, name, db) ? wrep_lookup(w, name, out) : -ENOENT;
	else
		rc = wrep_local_lookup(w, name, kind, out);
	wrep_db_unref(db);
	if (!may_come || wrep_is_ready(w) || (rc ? rc != -ENOENT : !wrep_local_is_undecided(*out)))
		return rc;
	wrep_file_unref(*out);
	*out = NULL;
	return -EAGAIN;
}

int wrep_lookup_internal(struct wrep *w, const char *name, struct wrep_file **out)
{
	const int rc = wrep_lookup(w, name, out);

	if (rc || !wrep_local_is(*out, WREP_LOCAL_ORPHAN))
		return rc;
	wrep_file_unref(TAKE_POINTER(*out));
	return -ENOENT;
}

int wrep_admits_copy(struct wrep *w, const char *name, uint64_t bytes, bool is_database)
{
	enum wrep_kind kind;
	struct wrep_db *db;
	bool in_use = false;

	if (!wrep_names_path_valid(name, strlen(name)) || !wrep_name_kind(w, name, &kind))
		return wrep_name_refusal(name);
	if (!is_database && wrep_name_is_local(w, name))
		return 0;
	if (!is_database && bytes && !w->config.replicates_files && !wrep_names_is_side(name))
		return -EPERM;
	if (bytes > (is_database ? w->config.max_transaction_bytes : w->config.max_file_bytes))
		return -EFBIG;
	db = wrep_db_by_name(w, name);
	if (db) {
		pthread_mutex_lock(&db->lock);
		in_use = db->opens && !wrep_db_is_plain(db);
		pthread_mutex_unlock(&db->lock);
	}
	wrep_db_unref(db);
	return in_use ? -EBUSY : 0;
}

static bool is_database(struct wrep_db *db) REQUIRES(db->lock)
{
	return db->state.sum.page_count && !wrep_db_is_plain(db);
}

bool wrep_file_is_database(struct wrep_file *f)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB || f->passing)
		return false;
	LOCK_SCOPE(f->db->lock);
	return is_database(f->db);
}

bool wrep_file_is_regular(struct wrep_file *f)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return false;
	LOCK_SCOPE(f->db->lock);
	return wrep_db_is_plain(f->db);
}

bool wrep_file_is_ordinary(struct wrep_file *f)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return wrep_local_is(f, WREP_LOCAL_ORDINARY) ||
		       wrep_local_is(f, WREP_LOCAL_PLACEHOLDER);
	LOCK_SCOPE(f->db->lock);
	return !wrep_sides_may_exist(f->db) ||
	       (f->db->w->config.replicates_files && !f->db->state.sum.page_count);
}

bool wrep_file_is_incomplete(const struct wrep_db *db)
{
	return db->names.removal_applied && db->local.version < db->state.version;
}

enum wrep_validity wrep_file_validity(struct wrep_file *f)
{
	bool is_revoked, is_removed, is_replaced;
	struct wrep_db *successor;

	f = wrep_file_now(f);
	if (f->kind == WREP_LOCAL)
		return wrep_local_is_revoked(f) ? WREP_HANDLES_REVOKED : WREP_HANDLES_VALID;
	pthread_mutex_lock(&f->db->lock);
	is_revoked = f->revoked || f->db->life == WREP_RETIRED || (f->kind == WREP_DB && f->lost);
	is_removed = f->db->life == WREP_REMOVED &&
		     (is_database(f->db) || wrep_file_is_incomplete(f->db));
	pthread_mutex_unlock(&f->db->lock);
	if (is_revoked || !is_removed)
		return is_revoked ? WREP_HANDLES_REVOKED : WREP_HANDLES_VALID;
	successor = wrep_db_by_name(f->db->w, f->db->name);
	is_replaced = f->kind == WREP_DB && successor && successor != f->db;
	wrep_db_unref(successor);
	return is_replaced ? WREP_HANDLES_REPLACED : WREP_HANDLES_REMOVED;
}

/* May an SQLite have `f` open, a file of `db`? `*is_empty`: it has no content yet. */
static bool may_be_database(struct wrep_db *db, const struct wrep_file *f, bool *is_empty)
	REQUIRES(db->lock)
{
	struct stat st;

	*is_empty = f && f->fd >= 0 && fstat(f->fd, &st) == 0 && !st.st_size;
	return *is_empty || is_database(db);
}

bool wrep_file_is_journal_of(struct wrep_file *f, pid_t tid)
{
	f = wrep_file_now(f);
	LOCK_SCOPE(f->db->lock);
	return f->db->extra->journal.file == f && f->db->extra->journal.tid == tid;
}

bool wrep_file_is_superseded(struct wrep_file *f, pid_t tid)
{
	bool is, was_empty, is_empty, seeks_wal;
	struct wrep_db *now;

	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return false;
	pthread_mutex_lock(&f->db->lock);
	is = may_be_database(f->db, f, &was_empty);
	/* An unseen thread gets the -wal as soon as any program has the new database open. */
	seeks_wal = !tid && f->db->local.wal_mode;
	pthread_mutex_unlock(&f->db->lock);
	now = is ? wrep_db_by_name(f->db->w, f->db->name) : NULL;
	if (!now)
		return false;
	pthread_mutex_lock(&now->lock);
	/* An SQLite that has an empty file open removes a -wal or -journal that it finds. */
	is = now != f->db && may_be_database(now, now->files[WREP_DB], &is_empty) &&
	     !(was_empty && is_empty) &&
	     (seeks_wal || (now->opens && !wrep_users_is_stranger(now, tid)));
	if (is)
		wrep_users_log_stranger(now, tid, "a transaction");
	pthread_mutex_unlock(&now->lock);
	wrep_db_unref(now);
	return is;
}
