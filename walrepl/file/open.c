/* An application opens a file and closes it. */
#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include "apply/fence.h"
#include "apply/last_close.h"
#include "apply/opening.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/permission.h"
#include "db/previous.h"
#include "db/table.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "file/file.h"
#include "file/unseen_close.h"
#include "fresh/reader.h"
#include "fresh/stale.h"
#include "local/local.h"
#include "local/undecided.h"
#include "pages/capture.h"
#include "reads.h"
#include "txn/abort.h"
#include "txn/journal_guard.h"
#include "txn/sender.h"
#include "txn/side_files.h"
#include "txn/streaming.h"
#include "txn/txn.h"
#include "txn/waits.h"

/* A side file is opened with O_TRUNC. SQLite does not, but some programs' own VFS, and whatever copies files.
 * Nothing that is committed by the existence of its content goes so. db->lock held, the database too. */
static int empty_side_file(struct wrep_file *f) REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;
	struct wrep_wal_position at;
	struct stat st;
	bool in_use = false;
	int rc = 0;

	if (fstat(f->fd, &st) < 0)
		return -errno;
	if (!st.st_size)
		return 0;
	if (f->kind == WREP_JOURNAL)
		in_use = db->overlay || db->pending;
	else if (f->kind == WREP_SHM)
		in_use = db->opens || wrep_db_is_fenced(db); /* mapped */
	else if (f->kind == WREP_WAL)
		in_use = wrep_db_is_fenced(db) || wrep_wal_content_position(db->capture, &at) < 0 ||
			 at.frame_count;
	if (in_use) {
		wrep_logf(db->w, 'W',
			  "refused to empty a file that holds transactions, or is in use name=%s: "
			  "close the database, and copy the database itself first",
			  f->name);
		return -EBUSY;
	}
	if (f->kind == WREP_WAL)
		rc = wrep_capture_truncate(db->capture, 0);
	return rc ? rc : ftruncate(f->fd, 0) < 0 ? -errno : 0;
}

/* May this program write to the -wal or -shm that is there, or to the -journal of a transaction? One that has not the
 * database open may not. What it copied there would count as the transactions of who has. And if it is an SQLite,
 * it takes the files for those of another database: it would play the journal back, and remove it. 0; WREP_AGAIN: an
 * application has the database open, perhaps not for long; -EBUSY, -EISDIR, with a line. db->lock held. */
static int admit_to_side_file(struct wrep_db *db, struct wrep_file *f, int flags,
			      struct wrep_op *op) REQUIRES(db->lock);

static int admit_to_side_file(struct wrep_db *db, struct wrep_file *f, int flags,
			      struct wrep_op *op)
{
	bool copies = wrep_opens_as_copier(flags);

	/* SQLite retries a refused -shm for reading, and would follow another database's wal-index. */
	if ((flags & O_ACCMODE) == O_RDONLY && !copies)
		return f->kind == WREP_SHM && wrep_users_retries(db, op->tid) ? -EISDIR : 0;
	if (f->kind == WREP_JOURNAL &&
	    ((flags & O_TRUNC) || (!db->overlay && !wrep_journal_is_hot(db))))
		return 0; /* empty_side_file() judges; it says nothing yet */
	if (f->kind == WREP_JOURNAL ? !wrep_users_may_mistake(db, op->tid)
				    : !wrep_users_is_stranger(db, op->tid))
		return 0; /* some programs' own VFS truncates */
	if (!copies) {
		wrep_users_log_stranger(db, op->tid,
					f->kind == WREP_WAL ? "the -wal" : "the -journal");
		if (f->kind == WREP_SHM)
			wrep_users_refuse(db, op->tid);
		return -EISDIR; /* after any other error SQLite tries to open it for reading */
	}
	if (db->opens && !wrep_wait_is_late(op))
		return wrep_wait_closed(op, db, 0);
	wrep_logf(
		db->w, 'W',
		"refused to write over a file that is in use name=%s: close the database, and copy "
		"the database itself first",
		f->name);
	return -EBUSY;
}

/* Is the fence as it is going to stay? A program without a busy timeout must not meet one that the applier is about to open,
 * nor the locks of a connection that it is closing. db->lock held. */
static bool fence_is_settled(struct wrep_db *db) REQUIRES(db->lock)
{
	enum wrep_claim_state state;

	if (wrep_db_needs_no_fence(db) || wrep_users_lack_sqlite(db))
		return !wrep_db_lags(db) && !db->conn;
	state = wrep_delegation_state(db->w, db->id);
	return wrep_db_is_fenced(db) && state != WREP_CLAIM_GRANTED && state != WREP_CLAIM_HELD;
}

/* Does nothing have to be done first, by the applier? db->lock held. */
static bool opens_at_once(struct wrep_db *db) REQUIRES(db->lock)
{
	bool may_begin = wrep_db_may_begin(db), lags = wrep_db_lags(db);

	if (db->sender.aborts || db->apply.last_closing || db->apply.found_unused ||
	    wrep_delegation_open_waits(db->w, db->id))
		return false;
	if (wrep_db_is_plain(db)) /* who reads it where another node leads gets what is there */
		return !may_begin || !lags;
	if (!wrep_reader_is_current(db) && wrep_catches_up(db->w))
		return false;
	return fence_is_settled(db) && (db->opens || !wrep_last_close_is_due(db));
}

int wrep_file_open_with(struct wrep_db *db, struct wrep_file *f, int flags, bool internal,
			struct wrep_op *op)
{
	struct wrep *w = db->w;
	bool now = f && (internal || f->kind != WREP_DB);
	struct wrep_work *work;
	int rc = now && !internal ? wrep_stale_admit_open(db, f, flags, op) : 0;

	if (f && !rc) {
		pthread_mutex_lock(&db->lock);
		if (!internal && db->files[f->kind] != f && !wrep_seen_is(db, f) &&
		    !wrep_file_lingers(f, false))
			rc = -ESTALE;
		else if (!internal && db->local.damaged)
			rc = -EBADMSG;
		else if (now && !internal)
			rc = admit_to_side_file(db, f, flags, op);
		if (!rc && !internal && f->kind == WREP_JOURNAL && (flags & O_ACCMODE) != O_RDONLY)
			rc = wrep_journal_admit_open(db, wrep_opens_as_copier(flags) ? -EBUSY : -EISDIR, op);
		if (!rc && now)
			rc = wrep_file_opened(f, flags, internal, op);
		if (!rc && now && !internal && (flags & O_TRUNC)) {
			rc = empty_side_file(f);
			if (rc)
				wrep_db_unpin(db);
		}
		pthread_mutex_unlock(&db->lock);
	}
	if (rc || now)
		return wrep_file_cannot_open(db, rc);
	rc = wrep_wait_ready(w, op);
	if (!rc && !internal)
		rc = wrep_stale_admit_open(db, f, flags, op);
	if (rc)
		return rc;
	if (op->handle)
		op->handle->may_be_late = wrep_handle_may_write(op->handle) && wrep_stale_now(w);
	work = wrep_open_new(db, f, flags, op);
	if (f) {
		wrep_open_announce(work);
		pthread_mutex_lock(&db->lock);
		if (wrep_seen_is(db, f))
			rc = WREP_PENDING; /* until it is called otherwise, and is looked up again */
		else if (db->life == WREP_REMOVED && db->files[WREP_DB] == f && op->handle &&
			 op->handle->may_be_late)
			rc = -ESTALE;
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

static int open_local(struct wrep_file *f, int flags, bool internal, const struct wrep_op *op)
{
	int rc = 0;

	if (wrep_local_is(f, WREP_LOCAL_ORPHAN))
		rc = wrep_orphan_admit_open(f, flags, op);
	else if (wrep_local_is(f, WREP_LOCAL_ORDINARY) && !internal)
		rc = wrep_undecided_admit_open(f, flags);
	else if (wrep_local_is(f, WREP_LOCAL_PLACEHOLDER) && wrep_opens_as_copier(flags) &&
		 !wrep_writers_may_begin(f->w))
		rc = -EROFS; /* as without the placeholder; a shell would miss the error of close */
	return rc ? rc : wrep_local_open(f, flags, internal);
}

int wrep_file_open(struct wrep_file *f, int flags, bool internal, struct wrep_op *op)
{
	f = wrep_file_now(f);
	if (f->kind == WREP_LOCAL)
		return open_local(f, flags, internal, op);
	op->state = WREP_OP_OPEN;
	return wrep_file_open_with(f->db, f, flags, internal, op);
}

/* False: it is a database's by now. */
static bool release_local(struct wrep_file *f, bool internal)
{
	if (!wrep_local_release(f, internal))
		return false;
	if (!internal && wrep_local_is_reserved(f) && !wrep_local_wants_fence(f))
		wrep_reserved_settle_later(f->w);
	return true;
}

void wrep_file_release(struct wrep_file *f, struct wrep_handle *handle, bool internal)
{
	struct wrep_db *db;
	bool last = false;

	if (f->kind == WREP_LOCAL && release_local(f, internal))
		return;
	f = wrep_file_now(f);
	db = f->db;
	pthread_mutex_lock(&db->lock);
	if (!internal && !handle) /* no flush has come before */
		wrep_txn_note_journal_closed(f, NULL);
	wrep_journal_note_close(db, handle, NULL);
	if (!internal && f->kind == WREP_DB) {
		wrep_unseen_release(db, handle);
		last = !f->revoked && wrep_users_remove(db);
		wrep_previous_release(f);
		wrep_txn_release(db, handle);
	}
	if (last) {
		wrep_streaming_stop(db);
		if (wrep_last_close_is_due(db))
			wrep_last_close_later(db);
		if (wrep_db_is_fenced(db) || (!wrep_db_is_plain(db) && !wrep_db_may_begin(db)))
			wrep_fence_idle(db);
	}
	wrep_db_ref(db);
	wrep_file_unpin(f);
	wrep_txn_unlock(db);
	wrep_waits_look(db->w);
	wrep_db_unref(db);
}
