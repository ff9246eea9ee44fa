/* A file of the Raft log. Each operation takes db->lock, and passes on to database.c or regular.c under it. An empty file
 * counts as a database until a write decides otherwise. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include "apply/idle.h"
#include "apply/last_close.h"
#include "apply/opening.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "db/files.h"
#include "db/links.h"
#include "db/previous.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "file/ops.h"
#include "file/pair.h"
#include "file/unseen_close.h"
#include "fresh/stale.h"
#include "record/entry.h"
#include "requests.h"
#include "sqlite/names.h"
#include "txn/abort.h"
#include "txn/joined.h"
#include "txn/plain.h"
#include "txn/proposal.h"
#include "txn/sender.h"
#include "txn/streaming.h"

static const struct wrep_content_ops *ops_of(const struct wrep_db *db) REQUIRES(db->lock)
{
	return wrep_db_is_plain(db) || db->txn.is_promoted ? &wrep_regular_ops : &wrep_database_ops;
}

/* The table of operations for the change `w`: that of regular files if the file is one or becomes one, and otherwise that of
 * databases. */
static const struct wrep_content_ops *ops_with(const struct wrep_write *w)
	REQUIRES(w->file->db->lock)
{
	return wrep_plain_takes(w) ? &wrep_regular_ops : &wrep_database_ops;
}

/* ---- create and open --------------------------------------------------------------------------- */

/* Does a directory have the name of one of the database's side files? */
static bool side_is_taken(struct wrep *w, const char *name)
{
	char side[WREP_FILE_NAME_SIZE];
	struct wrep_dir *dir = NULL;
	bool taken;

	for (enum wrep_kind kind = WREP_WAL; kind <= WREP_JOURNAL && !dir; kind++) {
		wrep_names_file(name, kind, side);
		wrep_dir_lookup(w, side, &dir);
	}
	taken = dir;
	wrep_dir_unref(dir);
	if (taken)
		wrep_logf(w, 'W',
			  "refused to create a database name=%s: a directory has the name of its "
			  "%s file",
			  name, strrchr(side, '-'));
	return taken;
}

int wrep_database_create(struct wrep *w, const char *name, const struct wrep_new_file *as,
			 bool begun, struct wrep_op *op)
{
	struct wrep_entry e = {.type = WREP_ENTRY_CREATE};
	struct wrep_dir *dir;
	int rc;

	if (wrep_dir_lookup(w, name, &dir) == 0) {
		wrep_dir_unref(dir);
		return as->flags & O_EXCL ? -EEXIST : -EISDIR;
	}
	if (wrep_opens_as(as->flags, WREP_SQLITE) && side_is_taken(w, name))
		return -EPERM;
	if (begun ? !wrep_writers_may_go_on(w) : !wrep_writers_may_begin(w))
		return -EROFS;
	op->file = NULL;
	op->state = WREP_OP_CREATE;
	snprintf(e.name, sizeof e.name, "%s", name);
	e.mode = as->mode & 07777;
	e.uid = as->uid;
	e.gid = as->gid;
	rc = wrep_assume_target(w, &e);
	return rc ? rc : wrep_propose(w, NULL, &e, as->flags, op);
}

/* Can the file be opened at once, without any work of the applier first? */
static bool opens_at_once(struct wrep_db *db) REQUIRES(db->lock)
{
	if (wrep_db_has_links(db) && wrep_db_holds_database(db)) /* see names/hard_link.h */
		return false;
	return !db->sender.aborts && !db->apply.last_closing && !db->apply.found_unused &&
	       !wrep_delegation_open_waits(db->w, db->id) && ops_of(db)->open(db) == 0;
}

/* May another node have removed the file before this open began? Not if it has kept its name up to a read index (stale_name.c). */
static bool may_be_late(struct wrep *w, const struct wrep_op *op)
{
	const struct wrep_request *r = op->request;

	if (r && r->knows_names && r->found_as[WREP_SUBJECT_FILE])
		return false;
	return wrep_handle_may_write(op->handle) && wrep_stale_now(w);
}

int wrep_replicated_open(struct wrep_db *db, struct wrep_file *f, int flags, bool internal,
			 struct wrep_op *op)
{
	struct wrep *w = db->w;
	struct wrep_work *work;
	int rc;

	if (f) {
		pthread_mutex_lock(&db->lock);
		rc = internal ? wrep_file_opened(f, flags, true, op) : wrep_file_admit_open(f);
		if (rc == -ESTALE && !internal && wrep_file_await_rename(db, op))
			rc = WREP_AGAIN;
		else if (rc == -EBADMSG && !internal &&
			 wrep_db_await_repair(db, WREP_REPAIR_WAIT_MS, op))
			rc = WREP_AGAIN;
		else if (rc && (flags & O_TRUNC))
			rc = wrep_idle_open_result(db, rc, op);
		pthread_mutex_unlock(&db->lock);
		if (rc || internal)
			return wrep_file_cannot_open(db, rc);
	}
	rc = wrep_wait_ready(w, op);
	if (!rc && !internal)
		rc = wrep_stale_admit_open(db, f, flags, op);
	if (rc)
		return rc;
	if (op->handle)
		op->handle->may_be_late = may_be_late(w, op);
	if (!internal)
		wrep_plain_prepare_open(db, flags, op);
	work = wrep_open_new(db, f, flags, op);
	if (f) {
		wrep_open_announce(work);
		pthread_mutex_lock(&db->lock);
		if (wrep_seen_is(db, f))
			rc = WREP_PENDING; /* until it is renamed, and looked up again */
		else if (db->life == WREP_REMOVED && db->files[WREP_DB] == f && op->handle &&
			 op->handle->may_be_late)
			rc = -ESTALE;
		else if (wrep_db_note_use(db)) /* first: see wrep_fences_settle() */
			rc = -ENOMEM;
		else if (db->files[WREP_DB] != f || opens_at_once(db))
			rc = wrep_file_opened(f, flags, internal, op);
		else
			rc = WREP_PENDING;
		if (!rc)
			wrep_users_know(db, op->tid);
		wrep_txn_unlock(db);
	} else {
		rc = WREP_PENDING;
	}
	if (rc == WREP_PENDING)
		wrep_open_push(work);
	else
		wrep_work_drop(work);
	return wrep_file_cannot_open(db, rc);
}

static int replicated_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	const int rc = internal ? 0 : wrep_pair_before_open(f, flags, op);

	return rc ? rc : wrep_replicated_open(f->db, f, flags, internal, op);
}

/* ---- changes ----------------------------------------------------------------------------------- */

static int try_write(const struct wrep_write *w)
{
	struct wrep_db *db = w->file->db;
	int rc;

	pthread_mutex_lock(&db->lock);
	rc = wrep_joined_admit(db, w);
	if (!rc)
		rc = wrep_unseen_change(db, w, ops_with(w)->write);
	wrep_txn_unlock(db);
	return rc;
}

static int try_truncate(const struct wrep_write *w)
{
	struct wrep_db *db = w->file->db;
	int rc;

	if (!w->op->handle) /* truncate(2) commits */
		wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	rc = wrep_joined_admit(db, w);
	if (!rc)
		rc = ops_with(w)->truncate(db, w);
	wrep_txn_unlock(db);
	return rc;
}

/* Makes a write or truncation by calling `attempt`. If that needs to know the writer's lock, looks it up and calls again. */
static int change(int (*attempt)(const struct wrep_write *w), struct wrep_write w)
{
	const int rc = attempt(&w);

	if (rc != WREP_LOCK_UNKNOWN)
		return rc;
	wrep_writer_find_lock(w.file->db, &w);
	return attempt(&w);
}

static int replicated_write(const struct wrep_write *w)
{
	const int rc = wrep_pair_before_write(w);

	return rc ? rc : change(try_write, *w);
}

static int replicated_truncate(const struct wrep_write *w)
{
	const int rc = wrep_pair_before_truncate(w);

	return rc ? rc : change(try_truncate, *w);
}

static int replicated_allocate(const struct wrep_write *w, bool keeps_size)
{
	const struct wrep_content_ops *ops;
	struct wrep_db *db = w->file->db;
	int rc = wrep_stale_admit_change(w->file, w->op);

	if (rc)
		return rc;
	pthread_mutex_lock(&db->lock);
	ops = ops_with(w);
	rc = ops->allocate ? ops->allocate(db, w, keeps_size) : -EOPNOTSUPP;
	wrep_txn_unlock(db);
	return rc;
}

static int replicated_refuse_bytes(const struct wrep_write *w, int error)
{
	struct wrep_db *db = w->file->db;

	pthread_mutex_lock(&db->lock);
	error = ops_of(db)->refuse_bytes(db, w, error);
	wrep_txn_unlock(db);
	return error;
}

bool wrep_file_refuse_request(struct wrep_file *f, struct wrep_handle *handle)
{
	bool forgets;

	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return false;
	pthread_mutex_lock(&f->db->lock);
	forgets = wrep_file_is_unlinked(f) ? wrep_has_role(handle, WREP_ROLE_SQLITE)
					   : wrep_writer_request_failed(f->db, handle);
	wrep_txn_unlock(f->db);
	return forgets;
}

/* ---- close and fsync --------------------------------------------------------------------------- */

/* Does its creator close the file without content? Then no commit takes its times to the other nodes. `times` gets them. */
static bool is_left_empty(struct wrep_file *f, const struct wrep_op *op, struct wrep_attr *times)
	REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	struct stat st;
	bool is = f->is_new && wrep_handle_may_write(op->handle) &&
		  db->w->config.replicates_files && db->files[WREP_DB] == f;

	if (!is)
		return false;
	if (db->state.sum.page_count || db->overlay || db->pending || db->link ||
	    !wrep_writers_may_go_on(db->w) || fstat(f->fd, &st) < 0)
		return false;
	*times = (struct wrep_attr){.valid = WREP_ATTR_TIMES,
				    .atime = st.st_atim,
				    .mtime = st.st_mtim};
	return true;
}

static int replicated_flush(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	struct wrep_attr times;
	bool sends_times;
	int rc;

	if (wrep_handle_may_write(op->handle))
		wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	sends_times = is_left_empty(f, op, &times);
	rc = ops_of(db)->flush(db, f, op);
	wrep_txn_unlock(db);
	return sends_times && !rc ? wrep_propose_attr(db, &times, op) : rc;
}

static int replicated_sync(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	int rc;

	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	rc = wrep_txn_reports_loss(db, f, op, true) ? -EIO : ops_of(db)->sync(db, f, op);
	wrep_txn_unlock(db);
	return rc;
}

static void remove_user(struct wrep_file *f, struct wrep_handle *handle, bool internal)
	REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	bool is_last;

	if (internal)
		return;
	wrep_unseen_release(db, handle);
	if (!f->revoked) {
		wrep_users_set_role(db, handle, WREP_ROLE_CONNECTION, false);
		wrep_users_set_role(db, handle, WREP_ROLE_BYTE_WRITER, false);
	}
	if (handle == db->extra->reader)
		wrep_users_note_reader(db, NULL, 0);
	is_last = !f->revoked && wrep_users_remove(db, handle);
	wrep_previous_release(f);
	wrep_txn_release(db, handle);
	if (!is_last)
		return;
	wrep_streaming_stop(db);
	if (wrep_last_close_is_due(db))
		wrep_last_close_later(db);
	ops_of(db)->release(db);
}

static void replicated_release(struct wrep_file *f, struct wrep_handle *handle, bool internal)
{
	wrep_db_file_release(f, handle, internal, remove_user);
}

const struct wrep_file_ops wrep_replicated_ops = {
	.open = replicated_open,
	.write = replicated_write,
	.truncate = replicated_truncate,
	.allocate = replicated_allocate,
	.setattr = wrep_replicated_setattr,
	.release = replicated_release,
	.refuse_bytes = replicated_refuse_bytes,
	.flush = replicated_flush,
	.sync = replicated_sync,
};
