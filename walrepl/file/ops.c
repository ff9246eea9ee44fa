/* Passes each operation on a file to the table of its kind. See ops.h. */
#include "file/ops.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include "apply/opening.h"
#include "base/report.h"
#include "db/files.h"
#include "db/previous.h"
#include "db/table.h"
#include "local/local.h"
#include "requests.h"
#include "sqlite/formats.h"
#include "sqlite/names.h"
#include "txn/unchanged.h"
#include "txn/unjournaled.h"

const struct wrep_file_ops *wrep_file_ops_of(const struct wrep_file *f)
{
	static const struct wrep_file_ops *const tables[] = {
		[WREP_DB] = &wrep_replicated_ops,
		[WREP_WAL] = &wrep_wal_ops,
		[WREP_SHM] = &wrep_shm_ops,
		[WREP_JOURNAL] = &wrep_journal_ops,
	};

	assert(f->kind == WREP_LOCAL || f->kind <= WREP_JOURNAL);
	return f->kind == WREP_LOCAL ? wrep_local_ops_of(f) : tables[f->kind];
}

/* Has the change returned `rc` because the local file has just become a replicated one? */
static bool has_met_successor(struct wrep_file *f, int rc)
{
	return rc == -EAGAIN && wrep_file_now(f) != f;
}

int wrep_file_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_LOCAL)
		op->state = WREP_OP_OPEN;
	return wrep_file_ops_of(f)->open(f, flags, internal, op);
}

/* Returns the kind of side file whose header the write looks like, or else WREP_DB. SQLite writes the header of a journal or
 * of a WAL frame alone. */
static enum wrep_kind side_begun_by(const struct wrep_write *w)
{
	struct wrep_journal_header h;

	if (!w->op->handle || (w->op->handle->flags & O_ACCMODE) != O_RDWR)
		return WREP_DB;
	if (!w->off && wrep_journal_header_parse(w->bytes, w->len, &h) && w->len <= h.sector)
		return WREP_JOURNAL;
	return w->off == WREP_WAL_HEADER_BYTES && w->len == WREP_FRAME_HEADER_BYTES ? WREP_WAL
										    : WREP_DB;
}

/* Refuses, with -EIO and a log line, a write that begins a journal or a WAL frame of a previous database (db/previous.h);
 * else 0. A VFS that opens its side files as a copier does gets a file that is no database's own. Its commit and its
 * rollback would fail, and the file would be played into the next copy. */
static int admit_copied_side(const struct wrep_write *w)
{
	char local[WREP_PATH_MAX + 1], base[WREP_PATH_MAX + 1];
	struct wrep_file *f = w->file;
	const bool is_local = f->kind == WREP_LOCAL;
	const enum wrep_kind begun = is_local || f->kind == WREP_DB ? side_begun_by(w) : WREP_DB;
	struct wrep *replica = is_local ? f->w : f->db->w;
	enum wrep_kind kind;

	if (begun == WREP_DB || (is_local && !wrep_local_name(f, local)) ||
	    !wrep_names_split(is_local ? local : f->name, &kind, base) || kind != begun ||
	    !wrep_previous_is_open(replica, base))
		return 0;
	wrep_logf(
		replica, 'W',
		"refused a side file to a program whose database was replaced: it must reopen the "
		"database database=%s",
		base);
	return -EIO;
}

int wrep_file_write(struct wrep_file *f, const void *buf, size_t len, uint64_t off,
		    struct wrep_op *op)
{
	const struct wrep_write w = {.file = wrep_file_now(f),
				     .bytes = buf,
				     .len = len,
				     .off = off,
				     .op = op};
	const struct wrep_file_ops *ops = wrep_file_ops_of(w.file);
	int rc;

	if (!ops->write)
		return -EIO;
	if (!len)
		return 0;
	wrep_previous_spoil(w.file->db);
	rc = wrep_stale_admit_change(w.file, op);
	if (!rc)
		rc = admit_copied_side(&w);
	if (rc)
		return rc == WREP_AGAIN || rc == -EROFS ? rc
							: wrep_file_refuse_bytes(f, len, rc, op);
	rc = ops->write(&w);
	return has_met_successor(w.file, rc) ? wrep_file_write(f, buf, len, off, op) : rc;
}

int wrep_file_refuse_bytes(struct wrep_file *f, size_t len, int error, struct wrep_op *op)
{
	const struct wrep_write w = {.file = wrep_file_now(f), .len = len, .op = op};
	const struct wrep_file_ops *ops = wrep_file_ops_of(w.file);

	return ops->refuse_bytes ? ops->refuse_bytes(&w, error) : error;
}

/* Truncates a file with its database pinned, because truncate(2) comes by a name, without a handle that pins it. */
static int truncate_pinned(const struct wrep_write *w)
{
	struct wrep_file *f = w->file;
	struct wrep_db *db = f->db;
	struct wrep_op *op = w->op;
	int rc;

	wrep_previous_spoil(db);
	rc = op->handle ? 0 : wrep_file_check_name(f, true, op);
	if (!rc && f->kind == WREP_DB)
		rc = wrep_stale_admit_change(f, op);
	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	if (!op->handle && f->kind == WREP_DB && wrep_file_is_unlinked(f) &&
	    !wrep_file_lingers(f, true))
		rc = wrep_file_await_rename(db, op) ? WREP_AGAIN : -ESTALE;
	else
		rc = wrep_db_pin(db, false);
	if (!rc)
		wrep_db_ref(db); /* `f` may go when `op` is done */
	pthread_mutex_unlock(&db->lock);
	if (rc)
		return wrep_file_cannot_open(db, rc);
	rc = f->fd < 0 ? -ESTALE : wrep_file_ops_of(f)->truncate(w);
	wrep_file_unpin_db(db);
	wrep_db_unref(db);
	return rc;
}

int wrep_file_truncate(struct wrep_file *f, uint64_t size, struct wrep_op *op)
{
	const struct wrep_write w = {.file = wrep_file_now(f), .off = size, .op = op};
	const int rc = w.file->kind == WREP_LOCAL ? wrep_file_ops_of(w.file)->truncate(&w)
						  : truncate_pinned(&w);

	return has_met_successor(w.file, rc) ? wrep_file_truncate(f, size, op) : rc;
}

int wrep_file_allocate(struct wrep_file *f, uint64_t end, bool keeps_size, struct wrep_op *op)
{
	const struct wrep_write w = {.file = wrep_file_now(f),
				     .off = end,
				     .op = op,
				     .only_grows = true};
	const struct wrep_file_ops *ops = wrep_file_ops_of(w.file);
	/* After -EOPNOTSUPP the C library writes zeros, which the usual rules judge. */
	const int rc = ops->allocate ? ops->allocate(&w, keeps_size) : -EOPNOTSUPP;

	return has_met_successor(w.file, rc) ? wrep_file_allocate(f, end, keeps_size, op) : rc;
}

int wrep_file_setattr(struct wrep_file *f, const struct wrep_attr *attr, struct wrep_op *op)
{
	struct wrep_file *now = wrep_file_now(f);
	const int rc = wrep_file_ops_of(now)->setattr(now, attr, op);
	struct stat st;

	if (rc == -EROFS && !wrep_file_stat(now, &st))
		return wrep_refuse_unless_unchanged(now->kind == WREP_LOCAL ? now->w : now->db->w,
						    attr, &st);
	return has_met_successor(now, rc) ? wrep_file_setattr(f, attr, op) : rc;
}

int wrep_file_flush(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_file *now = wrep_file_now(f);
	const struct wrep_file_ops *ops = wrep_file_ops_of(now);

	op->notes.closes = true;
	return ops->flush ? ops->flush(now, op) : 0;
}

int wrep_file_sync(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_file *now = wrep_file_now(f);
	const struct wrep_file_ops *ops = wrep_file_ops_of(now);

	return ops->sync ? ops->sync(now, op) : 0;
}

int wrep_file_sync_write(struct wrep_file *f, uint64_t end, struct wrep_op *op)
{
	bool is_unfinished = false;

	f = wrep_file_now(f);
	if (f->kind == WREP_DB) {
		pthread_mutex_lock(&f->db->lock);
		is_unfinished = wrep_copy_is_unfinished(f->db, end);
		pthread_mutex_unlock(&f->db->lock);
	}
	return is_unfinished ? 0 : wrep_file_sync(f, op);
}

void wrep_file_release(struct wrep_file *f, struct wrep_handle *handle, bool internal)
{
	wrep_file_ops_of(f)->release(f, handle, internal);
}

/* ---- questions that all local files answer alike ------------------------------------------------ */

int wrep_file_stat(struct wrep_file *f, struct stat *st)
{
	f = wrep_file_now(f);
	return f->kind == WREP_LOCAL ? wrep_local_stat(f, st) : wrep_db_file_stat(f, st);
}

int wrep_file_readlink(struct wrep_file *f, char target[WREP_LINK_MAX + 1])
{
	f = wrep_file_now(f);
	if (f->kind == WREP_LOCAL)
		return wrep_local_readlink(f, target);
	if (f->kind != WREP_DB || !f->db->link)
		return -EINVAL;
	strcpy(target, f->db->link);
	return 0;
}
