/* The helpers that the operations of this folder share. */
#include "file/file.h"

#include <errno.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/report.h"
#include "db/files.h"
#include "db/table.h"
#include "repair/mender.h"
#include "scope.h"
#include "txn/sender.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"

#define RENAME_POLL_MS 2
#define REPAIR_POLL_MS 5

int wrep_file_cannot_open(struct wrep_db *db, int rc)
{
	if (rc == WREP_PENDING) /* it may be answered by now, and the database gone */
		return rc;
	wrep_out_of_descriptors(db->w, rc, db->name);
	if (rc != -ENOENT)
		return rc;
	wrep_db_missing(db);
	return -ESTALE;
}

void wrep_file_unpin_db(struct wrep_db *db)
{
	pthread_mutex_lock(&db->lock);
	wrep_db_unpin(db);
	pthread_mutex_unlock(&db->lock);
}

bool wrep_may_write(const struct wrep *w)
{
	return wrep_writers_may_begin(w);
}

bool wrep_leads(struct wrep *w)
{
	bool leads;

	pthread_mutex_lock(&w->lock);
	leads = w->leadership.view.role == RLOG_LEADER &&
		w->leadership.served_term == w->leadership.view.term && wrep_writers_may_go_on(w);
	pthread_mutex_unlock(&w->lock);
	return leads;
}

bool wrep_file_rollback_pending(const struct wrep_db *db)
{
	return db->pending && db->pending->mode != WREP_COMMIT_WAL;
}

int wrep_file_write_later(struct wrep_db *db, struct wrep_op *op)
{
	return wrep_unjournaled_is_ending(db) ? wrep_wait_decided(op, db) : -EIO;
}

bool wrep_file_is_unlinked(const struct wrep_file *f)
{
	return f->db->files[f->kind] != f;
}

int wrep_file_ask_to_grow(const struct wrep_file *f, size_t len, uint64_t off)
{
	return wrep_space_is_short(f->db->w, len)
		       ? wrep_ask_to_grow(f->fd, off + len, WREP_LOG_NEEDS)
		       : 0;
}

int wrep_file_await_rename(struct wrep_db *db, struct wrep_op *op)
{
	if (!db->extra->seen || !op->request || wrep_closing(db->w) || wrep_wait_is_late(op))
		return 0;
	return wrep_wait_change(op, NULL, 0, RENAME_POLL_MS);
}

int wrep_db_await_repair(struct wrep_db *db, unsigned limit_ms, struct wrep_op *op)
{
	if (!db->local.damaged || db->local.obstacle || db->life != WREP_LIVE || !op->request ||
	    op->never_waits || wrep_closing(db->w) ||
	    rlog_clock_ms() >= op->request->arrived_ms + limit_ms)
		return 0;
	wrep_mend_first(db);
	return wrep_wait_change(op, NULL, 0, REPAIR_POLL_MS);
}

int wrep_file_await_repair(struct wrep_file *f, unsigned limit_ms, struct wrep_op *op)
{
	f = wrep_file_now(f);
	if (f->kind != WREP_DB)
		return 0;
	LOCK_SCOPE(f->db->lock);
	return wrep_db_await_repair(f->db, limit_ms, op);
}

int wrep_file_admit_open(struct wrep_file *f)
{
	if (wrep_file_is_unlinked(f) && !wrep_seen_is(f->db, f) && !wrep_file_lingers(f, false))
		return -ESTALE;
	return f->db->local.damaged ? -EBADMSG : 0;
}

void wrep_db_file_release(struct wrep_file *f, struct wrep_handle *handle, bool internal,
			  wrep_release_fn *first)
{
	struct wrep_db *db = f->db;

	pthread_mutex_lock(&db->lock);
	if (first)
		first(f, handle, internal);
	wrep_db_ref(db);
	wrep_file_unpin(f);
	wrep_txn_unlock(db);
	wrep_waits_look(db->w);
	wrep_db_unref(db);
}
