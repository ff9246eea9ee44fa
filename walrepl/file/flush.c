/* An application closes a descriptor, or calls fsync. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include "base/report.h"
#include "db/db.h"
#include "db/shm.h"
#include "delegation/delegation.h"
#include "file/file.h"
#include "local/local.h"
#include "local/undecided.h"
#include "pages/capture.h"
#include "txn/abort.h"
#include "txn/journal_guard.h"
#include "txn/plain.h"
#include "txn/proposal.h"
#include "txn/sender.h"
#include "txn/super_journal.h"
#include "txn/txn.h"
#include "txn/unjournaled.h"

/* The kernel writes a cached -shm back before it tells of a close, so even the backing file has what the closing process
 * published. db->lock held. */
static bool index_lags(struct wrep_file *shm, const struct wrep_wal_position *at)
{
	struct wrep_wal_index_head head;

	wrep_shm_read_head(shm, &head);
	return wrep_wal_index_lags(&head, at->frame_count, at->salt);
}

/* Under the fence only the daemon's SQLite writes, and it does not die half-way alone. db->lock held. */
static bool commit_is_unpublished(struct wrep_file *f, struct wrep_wal_position *at)
	REQUIRES(f->db->lock)
{
	struct wrep_db *db = f->db;

	return db->files[WREP_SHM] == f && !wrep_db_is_fenced(db) && db->capture && !db->pending &&
	       wrep_wal_content_position(db->capture, at) == 0 && at->frame_count > 0 &&
	       index_lags(f, at);
}

/* db->lock held, and released while the host looks for the writer. */
static void flush_shm(struct wrep_file *f, struct wrep_op *op) UNCHECKED
{
	struct wrep_db *db = f->db;
	struct wrep_host *host = &db->w->config.host;
	void *ctx = db->w->config.host_ctx;
	const uint64_t version = db->local.version;
	struct wrep_wal_position at;
	pid_t holder;

	if (!commit_is_unpublished(f, &at))
		return;
	pthread_mutex_unlock(&db->lock);
	holder = host->lock_holder(ctx, f, WREP_SHM_WRITE);
	pthread_mutex_lock(&db->lock);
	/* Another process that holds the WAL write lock is about to update the wal-index itself. */
	if (holder > 0 && holder != host->process_of(ctx, op->tid))
		return;
	if (db->local.version == version && commit_is_unpublished(f, &at) && wrep_shm_spoil(f) == 0)
		wrep_logf(db->w, 'I',
			  "a writer died between its commit and the wal-index; the next "
			  "reader recovers it database=%s frames=%u",
			  db->name, at.frame_count);
}

/* A new file is closed or synced without content: `touch`, or a mark. It is created on all nodes, and the request is repeated.
 * -EROFS where another node leads: the mount repeats the request when this one does. */
static int replicate_empty(struct wrep_file *f, struct wrep_op *op)
{
	const int rc = wrep_become(f, O_RDWR, op);

	if (rc != WREP_AGAIN)
		wrep_local_refused(f);
	return rc;
}

/* Another file has taken the name of a new one, which no other node has ever had. */
static bool is_displaced(struct wrep_file *f)
{
	return wrep_local_is(f, WREP_LOCAL_ORDINARY) && wrep_local_is_revoked(f) &&
	       wrep_undecided_name_is_replicated(f->w, f->name);
}

/* A program that may be SQLite closes a placeholder without an error while this node may not write. */
static bool close_replicates(struct wrep_file *f, const struct wrep_handle *handle)
{
	if (!wrep_handle_may_write(handle))
		return false;
	if (!wrep_local_is(f, WREP_LOCAL_PLACEHOLDER))
		return wrep_undecided_is_replicated(f);
	return wrep_opens_as_copier(handle->flags) || wrep_writers_may_begin(f->w);
}

/* The same for one whose name said that it is a database, or that has become one without being written. Its time is this
 * node's: does it have to be told? `times` gets it. db->lock held. */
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

int wrep_file_flush(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_attr times;
	bool tells = false;
	struct wrep_db *db;
	int rc = 0;

	f = wrep_file_now(f);
	db = f->db;
	if (wrep_local_is(f, WREP_LOCAL_ORPHAN))
		return wrep_orphan_flush(f, op);
	if (is_displaced(f) && wrep_handle_may_write(op->handle))
		return -ESTALE;
	if (f->kind == WREP_LOCAL && close_replicates(f, op->handle))
		return replicate_empty(f, op);
	if (f->kind != WREP_SHM && f->kind != WREP_DB && f->kind != WREP_JOURNAL)
		return 0;
	if (f->kind == WREP_DB && wrep_handle_may_write(op->handle))
		wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	if (f->kind == WREP_DB) {
		if (db->opens == 1 && db->files[WREP_DB] == f && !wrep_db_is_plain(db))
			wrep_delegation_closing(db->w, db->id);
		tells = is_left_empty(f, op, &times);
		if (wrep_handle_may_write(op->handle) && wrep_txn_reports_loss(db, f, op, false))
			rc = -EIO;
		else if (db->files[WREP_DB] == f || op->handle->writes)
			rc = wrep_unjournaled_flush(db, op);
	} else if (f->kind == WREP_SHM) {
		flush_shm(f, op);
	} else {
		wrep_txn_note_journal_closed(f, op->handle);
		wrep_journal_note_close(db, op->handle, op);
	}
	wrep_txn_unlock(db);
	return tells && !rc ? wrep_propose_attr(db, &times, op) : rc;
}

static int sync_under_journal(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	const int rc = wrep_journal_admit_sync(db, op);

	return rc ? rc : wrep_super_sync(db, op);
}

static int sync_database(struct wrep_file *f, struct wrep_op *op)
{
	struct wrep_db *db = f->db;
	bool is_shared; /* any handle of the file commits it */
	int rc = 0;

	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	is_shared = db->txn.kind == WREP_TXN_PLAIN || db->txn.kind == WREP_TXN_COPY;
	if (wrep_txn_reports_loss(db, f, op, true))
		rc = -EIO;
	else if (op->handle->writes && db->txn.kind == WREP_TXN_JOURNALED)
		rc = sync_under_journal(db, op);
	else if (op->handle->writes || (is_shared && db->files[WREP_DB] == f))
		rc = wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, op);
	wrep_txn_unlock(db);
	return rc;
}

int wrep_file_sync(struct wrep_file *f, struct wrep_op *op)
{
	f = wrep_file_now(f);
	if (is_displaced(f))
		return -ESTALE;
	if (f->kind == WREP_LOCAL && wrep_undecided_is_replicated(f))
		return replicate_empty(f, op);
	if (f->kind == WREP_LOCAL && !wrep_local_is(f, WREP_LOCAL_SUPER_JOURNAL))
		return fsync(f->fd) < 0 ? -errno : 0;
	/* What counts of a side file or a super-journal is in the Raft log. */
	return f->kind == WREP_DB ? sync_database(f, op) : 0;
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
