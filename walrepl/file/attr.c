/* The attributes of a file, as applications see them and set them. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include "base/attr.h"
#include "base/phase.h"
#include "closes.h"
#include "db/directory.h"
#include "db/files.h"
#include "db/journal.h"
#include "db/links.h"
#include "db/sides.h"
#include "db/table.h"
#include "file/file.h"
#include "fresh/stale.h"
#include "pages/overlay.h"
#include "scope.h"
#include "txn/plain.h"
#include "txn/unchanged.h"
#include "txn/unjournaled.h"

/* There is content that is not committed yet. db->lock held. */
static void as_written(const struct wrep_db *db, struct stat *st) REQUIRES(db->lock)
{
	const struct wrep_attr set = db->writing->times;

	st->st_size = (off_t)wrep_overlay_size(db->overlay);
	if (!wrep_txn_is_plain(db))
		return;
	st->st_mtim = set.valid && set.mtime.tv_nsec != UTIME_OMIT ? set.mtime : db->writing->mtime;
	st->st_ctim = db->writing->mtime;
	/* At most: a page may be both in the file and in the overlay. */
	st->st_blocks += (blkcnt_t)(wrep_overlay_page_bytes_with(db->overlay, 0, 0) / 512);
	if (st->st_blocks > (st->st_size + 511) / 512)
		st->st_blocks = (st->st_size + 511) / 512;
	wrep_kept_attr_show(db, st);
}

/* Does the backing file hold exactly the last commit? Only then does it show that commit's time. Otherwise a checkpoint would
 * change the content and keep the time, and rsync would skip the file. */
static bool holds_last_commit(struct wrep_db *db) REQUIRES(db->lock)
{
	return !db->overlay && wrep_db_is_current(db) &&
	       (!db->local.wal_mode || wrep_sides_wal_is_empty(db));
}

bool wrep_stat_time_may_be_kept(struct wrep_file *f, const struct stat *st)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return true;
	LOCK_SCOPE(f->db->lock);
	const struct timespec time = wrep_attr_time(f->db->state.mtime_ns, false);

	return !f->db->state.mtime_ns ||
	       (st->st_mtim.tv_sec == time.tv_sec && st->st_mtim.tv_nsec == time.tv_nsec) ||
	       (f->db->local.wal_mode &&
		!wrep_sides_wal_is_empty(f->db)); /* wrep_db_wal_emptied() */
}

/* Is `f` the backing file of a live database, which should lie under its name now? */
static bool should_be_in_place(const struct wrep_file *f) REQUIRES(f->db->lock)
{
	return f->kind == WREP_DB && f->db->life == WREP_LIVE && !f->db->names.renames_pending &&
	       !wrep_stopping(f->db->w);
}

/* Reads the attributes of the backing file. 0; -ENOENT: it is gone, or another file has its name; -errno. */
static int stat_backing(struct wrep_file *f, struct stat *st) REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;

	/* The file of a retired database is as long as the fetch has come: told of that, the kernel would end
	 * a read early, and SQLite take what is missing for zeros. With a lost -wal it must not recover the wal-index, or it would
	 * trust its cache again. */
	if (f->revoked || db->life == WREP_RETIRED || wrep_file_is_incomplete(db) ||
	    (f->kind == WREP_WAL && f->lost))
		return -ESTALE;
	if (wrep_seen_is(db, f)) {
		*st = db->extra->seen->st;
		return 0;
	}
	if (f->fd >= 0)
		return fstat(f->fd, st) < 0 ? -errno : 0;
	if (db->files[f->kind] != f)
		return -ESTALE;
	if (fstatat(wrep_dir_fd(db->w, f->kind), f->name, st, AT_SYMLINK_NOFOLLOW) < 0)
		return -errno;
	return st->st_ino != f->ino && should_be_in_place(f) ? -ENOENT : 0;
}

/* May a repair still replace the attributes of the backing file? A file that was cut gets its size back before its time. */
static bool awaits_attributes(const struct wrep_db *db) REQUIRES(db->lock)
{
	if (db->life != WREP_LIVE)
		return db->local.lost && !db->opens;
	return db->local.lost || (db->state.plain && db->local.damaged && !db->local.obstacle);
}

int wrep_db_file_stat(struct wrep_file *f, struct stat *st)
{
	struct wrep_db *db = f->db;
	bool stale = false, is_missing, is_unknown;
	int rc;

	pthread_mutex_lock(&db->lock);
	rc = stat_backing(f, st);
	is_missing = rc == -ENOENT && should_be_in_place(f);
	if (!rc && db->files[WREP_DB] == f)
		is_missing = wrep_db_is_cut(db, (uint64_t)st->st_size);
	is_unknown = is_missing || (!rc && f->kind == WREP_DB && awaits_attributes(db));
	if (is_unknown) {
		*st = (struct stat){.st_mode = S_IFREG, .st_nlink = 1};
		rc = 0;
	}
	if (!rc && db->files[WREP_DB] == f && db->life == WREP_LIVE) {
		st->st_nlink = 1;
		if (is_unknown || db->local.damaged) /* or the kernel would end reads early, without an error */
			st->st_size = (off_t)wrep_version_bytes(&db->state);
	}
	if (!rc && wrep_seen_is(db, f)) {
		/* as it was */
	} else if (!rc && db->files[f->kind] == f) {
		if (f->kind == WREP_DB && db->overlay)
			as_written(db, st);
		if (f->kind == WREP_DB && db->state.mtime_ns && holds_last_commit(db))
			st->st_mtim = wrep_attr_time(db->state.mtime_ns, false);
		if (f->kind == WREP_DB)
			wrep_growth_limit(db, st);
		if (f->kind == WREP_JOURNAL) /* or a rollback would end early, without an error */
			st->st_size = MAX(st->st_size, (off_t)wrep_journal_written_end(f));
	} else if (!rc) {
		/* SQLite has closed its -wal before it, or we, removed the name. */
		stale = f->kind == WREP_WAL || (f->kind == WREP_DB && f->lost) ||
			(f->kind == WREP_DB && !db->opens && !wrep_file_lingers(f, false));
	}
	pthread_mutex_unlock(&db->lock);
	if (!rc && f->kind == WREP_DB)
		st->st_nlink += wrep_links_count(db);
	if (!rc && db->link) {
		st->st_mode = S_IFLNK | 0777;
		st->st_size = (off_t)strlen(db->link);
	}
	if (is_missing)
		wrep_db_missing(db);
	if (stale || rc == -ENOENT)
		return -ESTALE;
	return is_unknown ? -EBADMSG : rc;
}

int wrep_name_pin(struct wrep *w, const char *name, struct wrep_pinned_name *pin, uid_t *owner)
{
	struct wrep_dir *dir = NULL;
	struct wrep_file *f = NULL;
	struct stat st = {0};
	uint64_t id = 0;
	int rc = 0;

	if (wrep_dir_lookup(w, name, &dir) == 0) {
		id = dir->id;
		rc = wrep_dir_stat(dir, &st);
		wrep_dir_unref(dir);
	} else if (wrep_lookup(w, name, &f) == 0) {
		id = f->kind == WREP_DB ? wrep_name_id(f->db, name) : 0;
		rc = id ? wrep_db_file_stat(f, &st) : 0;
		wrep_file_unref(f);
	}
	*pin = (struct wrep_pinned_name){.is_set = true, .id = id};
	*owner = st.st_uid;
	if (rc == -EBADMSG) /* a lost file can be removed or replaced, as one of root's */
		return 0;
	return rc == -ESTALE ? WREP_OUTDATED : rc;
}

/* What is so already needs no entry, nor a time that goes along with what is written: tar, cp and rsync set all that there
 * is. (What was set before is in the file: who asked for it was answered then.) db->lock held. */
static void drop_needless(struct wrep_file *f, struct wrep_attr *attr) REQUIRES(f->db->lock)
{
	const struct wrep_db *db = f->db;
	struct stat st;

	if (wrep_db_lags(db) || db->local.lost || f->fd < 0 || fstat(f->fd, &st) < 0)
		return;
	wrep_kept_attr_show(db, &st);
	/* Another node's change of a regular file does not wait for this node, so `st` may be old. */
	if (!wrep_db_keeps_users(db) || !wrep_delegating(db->w))
		attr->valid &= ~((attr->mode == (st.st_mode & 07777) ? WREP_ATTR_MODE : 0) |
				 (attr->uid == st.st_uid ? WREP_ATTR_UID : 0) |
				 (attr->gid == st.st_gid ? WREP_ATTR_GID : 0));
	if (attr->atime.tv_nsec == UTIME_OMIT && !db->pending && db->txn.kind == WREP_TXN_PLAIN)
		attr->valid &= ~WREP_ATTR_TIMES;
}

/* A removed file belongs to those who have it open, or have found it in time. Otherwise the kernel resolves the path again. */
static int set_on_removed(struct wrep_file *f, const struct wrep_attr *attr)
{
	struct wrep_db *db = f->db;
	const bool is_stale = wrep_stale_now(db->w);
	LOCK_SCOPE(db->lock);
	const bool is_in_time = db->files[WREP_DB] == f ? wrep_db_may_linger(db) && !is_stale
							: wrep_file_lingers(f, true);
	int rc;

	if (db->life != WREP_REMOVED || f->revoked || !(db->opens || is_in_time) ||
	    wrep_db_pin(db, false))
		return -ESTALE;
	rc = f->fd < 0 ? -ESTALE : wrep_attr_set(f->fd, attr);
	wrep_db_unpin(db);
	return rc;
}

/* Set-ID bits depend on the order of all changes of mode, owner and content, so the Raft log gets those at once. db->lock
 * held. */
static bool concerns_set_id(const struct wrep_file *f, const struct wrep_attr *attr)
{
	mode_t modes = attr->valid & WREP_ATTR_MODE ? attr->mode : 0;
	struct stat st;

	if (f->fd >= 0 && fstat(f->fd, &st) == 0)
		modes |= st.st_mode;
	return (modes & (S_ISUID | S_ISGID)) ||
	       ((attr->valid & WREP_ATTR_UID) && attr->uid == (uid_t)-1);
}

int wrep_replicated_setattr(struct wrep_file *f, const struct wrep_attr *attr, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	struct wrep_attr rest = *attr;
	bool revoked;

	if (wrep_db_is_removed(db))
		return set_on_removed(f, attr);
	if (!wrep_writers_may_go_on(db->w))
		return -EROFS;
	pthread_mutex_lock(&db->lock);
	revoked = f->revoked;
	wrep_unjournaled_set_times(db, attr);
	drop_needless(f, &rest);
	if (rest.valid && !concerns_set_id(f, &rest) &&
	    wrep_kept_attr_add(db, &rest, op->tid))
		rest.valid = 0;
	pthread_mutex_unlock(&db->lock);
	if (revoked)
		return -ESTALE;
	if (!rest.valid)
		return 0;
	wrep_kept_attr_end(db);
	return wrep_set_unless_unchanged(db, NULL, &rest, op);
}
