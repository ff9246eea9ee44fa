/* Files and handles that are carried over to a successor. See include/carried.h. */
#include "carried.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include "base/attr.h"
#include "base/report.h"
#include "db/announce.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/sides.h"
#include "db/table.h"
#include "db/users.h"
#include "local/local.h"
#include "scope.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "sqlite/wal_index.h"
#include "txn/txn.h"
#include "whole.h"

#define KEPT_NAME_SIZE 48

/* The change counter in the backing file; 0 if it has none. */
static uint32_t counter_of(struct wrep_db *db) REQUIRES(db->lock)
{
	uint8_t head[WREP_DB_HEADER_BYTES];
	bool has;

	if (!db->files[WREP_DB] || wrep_db_pin(db, true))
		return 0;
	has = !rlog_read_exact(db->files[WREP_DB]->fd, head, sizeof head, 0);
	wrep_db_unpin(db);
	return has ? wrep_db_counter(head) : 0;
}

/* ---- the predecessor ---------------------------------------------------------------------------- */

/* May a copy over the database be delivered, and not in its files yet? Its mark would pass for that of the files. */
static bool may_lack_copy(const struct wrep_db *db) REQUIRES(db->lock)
{
	const uint64_t from = db->local.index % UINT16_MAX + 1;

	return db->state.copy_mark && wrep_db_holds_database(db) && wrep_db_lags(db) &&
	       (db->state.copy_mark + UINT16_MAX - 1 - from) % UINT16_MAX <
		       db->state.index - db->local.index;
}

const char *wrep_carry_obstacle(struct wrep_file *f, bool is_writable)
{
	const enum wrep_validity validity = wrep_file_validity(f);

	f = wrep_file_now(f);
	if (validity == WREP_HANDLES_REVOKED)
		return NULL;
	if (validity != WREP_HANDLES_VALID)
		return "keeps a removed database open";
	if (f->kind == WREP_LOCAL)
		return wrep_local_is(f, WREP_LOCAL_PLACEHOLDER) ? "is creating a database" : NULL;
	LOCK_SCOPE(f->db->lock);
	const struct wrep_file *shm = f->db->files[WREP_SHM];

	/* Without a -shm, SQLite's wal-index is in its own memory. */
	if (f->kind == WREP_JOURNAL ||
	    (f->kind == WREP_WAL && is_writable && !(shm && shm->side_opens)))
		return "is in a transaction, or uses locking_mode=EXCLUSIVE";
	return may_lack_copy(f->db) ? "uses a database that is being replaced" : NULL;
}

static void describe_local(struct wrep_file *f, struct wrep_carried_file *out, char *path)
{
	char *slash;

	out->is_nameless = out->is_regular = !wrep_local_name(f, path);
	slash = strrchr(path, '/');
	if (!slash)
		return;
	*slash = '\0';
	out->id = wrep_dir_id_at(f->w, path);
	*slash = '/';
}

static void describe_replicated(struct wrep_file *f, struct wrep_carried_file *out, char *path)
{
	struct wrep_db *db = f->db;
	LOCK_SCOPE(db->lock);

	strcpy(path, db->name);
	out->id = db->id;
	out->version = db->local.version;
	out->checksum = wrep_db_is_current(db) ? db->state.sum.sum : 0;
	out->page_size = db->state.sum.page_size;
	/* Entries are still delivered behind the gate. No copy has the mark 0, so the successor revokes the handles. */
	out->copy_mark = may_lack_copy(db) ? 0 : db->state.copy_mark;
	out->is_database = wrep_db_holds_database(db);
	out->is_regular =
		f->kind == WREP_DB &&
		(wrep_db_is_plain(db) || (wrep_users_lack_sqlite(db) && !db->users.connections));
	out->wal_mode = db->local.wal_mode;
	out->counter = out->is_database && db->opens ? counter_of(db) : 0;
	out->is_unread = db->extra->locked_version <= db->extra->raised_version;
	out->unreported_loss = db->sender.unreported_loss;
	out->loss_bars_rename = db->sender.loss_bars_rename;
	out->is_nameless = db->life != WREP_LIVE || db->files[f->kind] != f;
}

void wrep_carry_file(struct wrep_file *f, bool is_open, struct wrep_carried_file *out,
		     char path[WREP_PATH_MAX + 1])
{
	f = wrep_file_now(f);
	*out = (struct wrep_carried_file){.kind = f->kind,
					  .is_revoked = wrep_file_validity(f) != WREP_HANDLES_VALID,
					  .fd = is_open ? f->fd : -1};
	snprintf(path, WREP_PATH_MAX + 1, "%s", f->name);
	if (f->kind == WREP_LOCAL)
		describe_local(f, out, path);
	else
		describe_replicated(f, out, path);
}

void wrep_carry_dir(struct wrep_dir *d, struct wrep_carried_file *out, char path[WREP_PATH_MAX + 1])
{
	*out = (struct wrep_carried_file){.id = d->id, .is_dir = true, .fd = -1};
	strcpy(path, d->path);
}

void wrep_carry_copiers(struct wrep *w, wrep_carry_copier_fn *each, void *arg)
{
	struct wrep_db *db;

	WREP_EACH_DB(db, w) {
		LOCK_SCOPE(db->lock);
		wrep_copiers_each(db, each, arg);
	}
}

/* ---- the successor: finding --------------------------------------------------------------------- */

/* A start removes nothing in that directory. */
static const char *kept_name(uint64_t id, char name[KEPT_NAME_SIZE])
{
	snprintf(name, KEPT_NAME_SIZE, WREP_STATE_DIR "/%" PRIu64 "-shm", id);
	return name;
}

void wrep_carried_keep(int shm_fd, const struct wrep_carried_file *c, const char *path)
{
	char name[WREP_FILE_NAME_SIZE], kept[KEPT_NAME_SIZE];

	if (c->is_dir || c->kind != WREP_SHM || c->fd < 0 || c->is_nameless)
		return;
	wrep_names_file(path, WREP_SHM, name);
	mkdirat(shm_fd, WREP_STATE_DIR, 0700);
	renameat(shm_fd, name, shm_fd, kept_name(c->id, kept)); /* else it is revoked */
}

/* Would SQLite notice all that has happened to the database? It trusts its schema by the cookie, and its pages by the wal-index
 * or the change counter. Only a copy can deceive the first, and the wal-index will be a new one. */
static bool connections_go_on(struct wrep_db *db, const struct wrep_carried_file *c)
	REQUIRES(db->lock)
{
	if (!c->is_database)
		return !c->is_regular || !wrep_db_holds_database(db) ||
		       db->local.version == c->version;
	if (!wrep_db_holds_database(db) || db->state.copy_mark != c->copy_mark)
		return false;
	if (c->wal_mode)
		return db->local.wal_mode && db->state.sum.page_size == c->page_size;
	const int32_t step = (int32_t)(counter_of(db) - c->counter);

	return db->local.version == c->version || step > 0 ||
	       (!step &&
		(c->is_unread || (wrep_db_is_current(db) && db->state.sum.sum == c->checksum)));
}

/* Gives the database its -shm again, or an empty -wal. 0 or -errno. */
static int return_side_file(struct wrep_db *db, const struct wrep_carried_file *c)
	REQUIRES(db->lock)
{
	const int dir_fd = wrep_dir_fd(db->w, c->kind);
	char name[WREP_FILE_NAME_SIZE], kept[KEPT_NAME_SIZE];
	struct stat st;

	wrep_names_file(db->name, c->kind, name);
	if (c->kind == WREP_SHM)
		return renameat(dir_fd, kept_name(c->id, kept), dir_fd, name) ? -errno : 0;
	AUTO_CLOSE const int fd =
		openat(dir_fd, name, O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);

	return fd < 0 || fstat(c->fd, &st)
		       ? -errno
		       : wrep_attr_own(fd, st.st_mode & 07777, st.st_uid, st.st_gid);
}

static struct wrep_file *find_in(struct wrep_db *db, const struct wrep_carried_file *c,
				 const char *path, bool *has_changed)
{
	LOCK_SCOPE(db->lock);

	*has_changed = c->wal_mode || db->local.version != c->version;
	if (db->life != WREP_LIVE || (!c->is_regular && strcmp(db->name, path) != 0))
		return NULL;
	if (c->fd >= 0 && (db->local.half_applied || !connections_go_on(db, c)))
		return NULL;
	if (c->kind != WREP_DB && (c->fd < 0 || return_side_file(db, c)))
		return NULL;
	wrep_txn_inherit_loss(db, c->unreported_loss, c->loss_bars_rename);
	return wrep_db_file(db, c->kind);
}

static struct wrep_file *find_local(struct wrep *w, const struct wrep_carried_file *c,
				    const char *path)
{
	const char *slash = strrchr(path, '/');
	char now[WREP_PATH_MAX + 1];
	struct wrep_file *f = NULL;
	struct wrep_dir *dir;

	if (slash) {
		snprintf(now, sizeof now, "%.*s", (int)(slash - path), path);
		dir = wrep_dir_by_id(w, c->id, now);
		snprintf(now, sizeof now, "%s%s", dir ? dir->path : "", slash);
		wrep_dir_unref(dir);
	}
	if (!wrep_lookup(w, slash ? now : path, &f) && f->kind != WREP_LOCAL)
		wrep_file_unref(TAKE_POINTER(f));
	return f;
}

struct wrep_file *wrep_carried_file(struct wrep *w, const struct wrep_carried_file *c,
				    const char *path, bool *has_changed)
{
	const bool is_named = !c->is_nameless && !c->is_revoked;
	struct wrep_db *db = is_named && c->kind != WREP_LOCAL ? wrep_db_by_id(w, c->id) : NULL;
	struct wrep_file *f = db ? find_in(db, c, path, has_changed) : NULL;
	const bool is_removed = !db || wrep_db_is_removed(db);
	char name[WREP_FILE_NAME_SIZE], kept[KEPT_NAME_SIZE];

	wrep_db_unref(db);
	if (is_named && c->kind == WREP_LOCAL)
		f = find_local(w, c, path);
	wrep_names_file(path, c->kind == WREP_LOCAL ? WREP_DB : c->kind, name);
	if (is_named && (!f || strcmp(f->name, name) != 0))
		wrep_announce_name(w, name);
	if (f || c->fd < 0)
		return f;
	const bool goes_on = c->is_regular && is_removed && !c->is_revoked;

	*has_changed = true;
	if (is_named && c->kind == WREP_SHM)
		unlinkat(w->config.shm_fd, kept_name(c->id, kept), 0);
	if (!goes_on && !c->is_revoked && c->kind != WREP_WAL && c->kind != WREP_SHM)
		wrep_logf(
			w, 'W',
			"a file was removed, renamed, replaced or taken out of WAL mode during a reload, "
			"so its file handles are revoked: programs get I/O errors, and must reopen it "
			"name=%s",
			name);
	return wrep_local_nameless(w, name, c->fd, !goes_on);
}

struct wrep_dir *wrep_carried_dir(struct wrep *w, const struct wrep_carried_file *c,
				  const char *path, bool is_open)
{
	struct wrep_dir *d = wrep_dir_by_id(w, c->id, path);

	if (d && !strcmp(d->path, path))
		return d;
	wrep_announce_name(w, path);
	if (d)
		wrep_announce_dir(d);
	return d || !is_open ? d : wrep_dir_new(w, path, c->id);
}

/* ---- the successor: opening --------------------------------------------------------------------- */

/* As the end of wrep_file_opened(). The predecessor has admitted the handle, and the right to write is not needed to keep it. */
static int count_user(struct wrep_db *db, const struct wrep_carried_file *c,
		      struct wrep_handle *handle) REQUIRES(db->lock)
{
	const unsigned roles = handle->roles;

	handle->roles = 0;
	handle->opener = handle->opener_process ? handle->opener_process : handle->opener;
	wrep_users_add(db, handle->flags);
	if (handle->opener_process)
		wrep_users_note_opener(db, handle);
	for (unsigned role = 1; role <= WREP_ROLE_HEADER_WRITER; role *= 2)
		wrep_users_set_role(db, handle, role, roles & role);
	if (c->is_database && !c->is_unread && counter_of(db) == c->counter)
		wrep_users_note_cache(db);
	wrep_copiers_outdate(db); /* so the kernel's size does not decide where an append goes */
	return wrep_copiers_open(db, handle->opener, handle->flags, true);
}

int wrep_carried_open(struct wrep_file *f, const struct wrep_carried_file *c,
		      struct wrep_handle *handle)
{
	if (f->kind == WREP_LOCAL)
		return wrep_local_reopen(f);
	LOCK_SCOPE(f->db->lock);
	const int rc = wrep_db_pin(f->db, true);

	f->was_invalidated = true;
	if (rc || f->kind == WREP_DB)
		return rc ? rc : count_user(f->db, c, handle);
	wrep_side_opened(f, handle->flags);
	f->side_opens += f->side_opens < UINT8_MAX;
	return 0;
}

int wrep_carried_copier(struct wrep *w, uint64_t id, pid_t process, uint64_t version)
{
	struct wrep_db *db = wrep_db_by_id(w, id);
	int rc = 0;

	if (db) {
		LOCK_SCOPE(db->lock);
		wrep_copiers_outdate(db);
		rc = wrep_copiers_note(db, process, version);
	}
	wrep_db_unref(db);
	return rc;
}

void wrep_carried_invalidate(struct wrep *w, struct wrep_file *f, const struct wrep_carried_file *c)
{
	if (f->kind == WREP_LOCAL && !c->is_regular) /* it stands in for a revoked database */
		w->config.host.bypass_cache(w->config.host_ctx, f, true);
	f->was_invalidated = true;
	w->config.host.invalidate(w->config.host_ctx, f, 0, 0);
}

int wrep_carried_index(struct wrep_file *f, const struct wrep_carried_file *c)
{
	const int rc =
		f->kind == WREP_SHM ? wrep_wal_index_renew(c->fd) : wrep_wal_index_spoil(c->fd);

	return rc < 0 ? rc : 0;
}
