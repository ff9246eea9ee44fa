/* See abort.h.
 *
 * Under a journal, SQLite rolls a refused transaction back itself, and the hot journal keeps readers from the pages. Without
 * one, only the daemon can undo it. If the writer has held its EXCLUSIVE lock since the first write, dropping the overlay and
 * the kernel's cache is enough. Otherwise other connections may have the pages in their own caches, and must lose the file.
 */
#include "txn/abort.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include "base/report.h"
#include "base/work.h"
#include "clock.h"
#include "db/attach.h"
#include "db/files.h"
#include "db/journal.h"
#include "db/previous.h"
#include "db/seal.h"
#include "db/table.h"
#include "db/users.h"
#include "record/entry.h"
#include "scope.h"
#include "sqlite/conn.h"
#include "sqlite/formats.h"
#include "txn/lost.h"
#include "txn/retry.h"
#include "txn/sender.h"
#include "txn/txn.h"
#include "txn/waits.h"

/* ---- writers learn of it ------------------------------------------------------------------------- */

void wrep_txn_lose(struct wrep_db *db)
{
	struct wrep_file *journal = db->files[WREP_JOURNAL];
	struct wrep_handle *writer;

	/* SQLite may have reported success, so only the log can tell. */
	if (db->txn.kind == WREP_TXN_UNJOURNALED &&
	    (db->txn.state == WREP_TXN_WRITING ||
	     (db->txn.state == WREP_TXN_ABORTING && db->txn.revokes)))
		wrep_logf(
			db->w, 'W',
			"lost: writes without a journal and without fsync are not committed; "
			"applications that have the database open get I/O errors, and must reopen "
			"it database=%s",
			db->name);
	LIST_FOREACH(writer, &db->txn.writers, writers) {
		writer->lost = true;
		/* Each write through a handle with an unseen close has reported its own commit. */
		writer->is_broken |= db->txn.kind == WREP_TXN_PLAIN && !writer->closes_unseen;
	}
	db->sender.loss_bars_rename |=
		db->txn.kind == WREP_TXN_PLAIN && !LIST_EMPTY(&db->txn.writers);
	if (db->txn.kind == WREP_TXN_PLAIN)
		wrep_db_extra(db)->lost_ns = rlog_clock_ns();
	/* A living writer keeps the files open. A journal that cannot be read counts as hot. */
	if (db->overlay && journal && journal->fd >= 0 && wrep_journal_read_hot(journal->fd) != 0) {
		journal->lost = true;
		if (wrep_txn_owner(db))
			wrep_lost_add(db, journal);
	}
	wrep_txn_drop(db, WREP_TXN_IDLE);
}

/* Clears the loss of the handle of `op`, which gets an error, if that error reaches the process
 * that wrote. A child that closes an inherited descriptor heeds no error. */
static void note_told(struct wrep_db *db, const struct wrep_op *op) REQUIRES(db->lock)
{
	struct wrep_handle *handle = op->handle;

	if (handle && handle->process && handle->process == wrep_users_process_of(db, op->tid))
		handle->lost = db->sender.loss_bars_rename = false;
}

bool wrep_txn_reports_loss(struct wrep_db *db, const struct wrep_file *f, struct wrep_op *op,
			   bool syncs)
{
	bool lost = op->handle->lost;

	if (db->files[WREP_DB] != f) /* a revoked handle reports it for good */
		return lost;
	if (lost && syncs)
		op->handle->lost = db->sender.loss_bars_rename = false;
	else if (lost)
		note_told(db, op);
	lost |= db->sender.unreported_loss;
	db->sender.unreported_loss = false;
	return lost || (syncs && op->handle->is_broken);
}

bool wrep_txn_bars_rename(struct wrep_db *db)
{
	const bool bars = db->sender.loss_bars_rename;

	db->sender.loss_bars_rename = false;
	return bars;
}

/* ---- revoking ------------------------------------------------------------------------------------ */

/* Removes a -journal that is marked as lost. 0 or -errno. Call it after the kernel has dropped the
 * pages: without the journal, a reader would take them for committed. */
static int remove_lost_journal(struct wrep_db *db)
{
	struct wrep_file *journal;
	int rc = 0;

	pthread_mutex_lock(&db->lock);
	journal = db->files[WREP_JOURNAL];
	if (journal && journal->lost) {
		if (unlinkat(wrep_dir_fd(db->w, WREP_JOURNAL), journal->name, 0) && errno != ENOENT)
			rc = -errno;
		else
			wrep_db_forget_file(db, WREP_JOURNAL);
	}
	pthread_mutex_unlock(&db->lock);
	return rc;
}

/* Replaces the database file `old` with a new incarnation, and revokes `old`. 0 or -errno. */
static int renew(struct wrep_db *db, struct wrep_file *old) REQUIRES(db->lock)
{
	int fd = old->fd < 0 ? -1 : fcntl(old->fd, F_DUPFD_CLOEXEC, 0);
	int rc = fd < 0 && old->fd >= 0 ? -errno : wrep_db_place_file(db, WREP_DB, fd, old->ino);

	old->revoked = true;
	if (!db->pins && old->fd >= 0) {
		close(old->fd);
		old->fd = -1;
	}
	return rc;
}

static bool revoke_handles(struct wrep_db *db, bool if_shown)
{
	const bool bypasses = wrep_db_bypass_cache(db, true);
	AUTO_CLOSE int shm_fd = wrep_seal_prepare(db);
	struct wrep *w = db->w;
	struct wrep_file *old[2];
	char name[WREP_NAME_MAX + 16];
	int rc = 0;

	if (!wrep_conn_is_veiled(db->conn)) /* a veil stays until nobody can read what it covers */
		wrep_db_detach(db);
	wrep_db_backing_name(db, WREP_SHM, name);
	pthread_mutex_lock(&db->lock);
	if (db->pending || db->life == WREP_RETIRED ||
	    (db->life == WREP_REMOVED && (!if_shown || db->names.removal_applied))) {
		pthread_mutex_unlock(&db->lock);
		if (bypasses)
			wrep_db_bypass_cache(db, false);
		return false;
	}
	wrep_db_unfence(db);
	wrep_txn_lose(db);
	/* A revoked writer that has it open could still fill it with outdated pages, for the next reader to play back. */
	if (db->files[WREP_JOURNAL])
		db->files[WREP_JOURNAL]->lost = true;
	old[0] = wrep_db_take_file(db, WREP_DB);
	if (old[0])
		rc = renew(db, old[0]);
	old[1] = wrep_db_file(db, WREP_WAL);
	if (old[1])
		old[1]->revoked = true;
	wrep_db_forget_incarnation(db, WREP_WAL);
	wrep_previous_revoke(db, old[0], db->files[WREP_SHM]);
	unlinkat(wrep_dir_fd(w, WREP_SHM), name, 0);
	wrep_db_forget_file(db, WREP_SHM);
	wrep_users_lose(db);
	wrep_txn_unlock(db);
	for (int i = 0; i < 2; i++) {
		if (old[i])
			w->config.host.invalidate(w->config.host_ctx, old[i], 0, 0);
		wrep_file_unref(old[i]);
	}
	wrep_seal(w, TAKE_FD(shm_fd));
	wrep_db_detach(db);
	if (!rc)
		rc = remove_lost_journal(db);
	if (rc)
		wrep_fatalf(w, "cannot renew the files of a database name=%s error=%s", db->name,
			    strerror(-rc));
	return true;
}

bool wrep_db_revoke(struct wrep_db *db)
{
	return revoke_handles(db, false);
}

bool wrep_db_revoke_shown(struct wrep_db *db)
{
	return revoke_handles(db, true);
}

void wrep_db_hide_uncommitted(struct wrep_db *db)
{
	struct wrep_file *f = NULL;

	pthread_mutex_lock(&db->lock);
	if (db->overlay && db->txn.kind == WREP_TXN_JOURNALED) {
		wrep_txn_removed(db);
		f = wrep_db_file(db, WREP_DB);
	}
	pthread_mutex_unlock(&db->lock);
	if (f)
		db->w->config.host.invalidate(db->w->config.host_ctx, f, 0, 0);
	wrep_file_unref(f);
}

bool wrep_db_revoke_writer(struct wrep_db *db)
{
	bool is_written;

	pthread_mutex_lock(&db->lock);
	is_written = db->txn.kind && !db->pending;
	pthread_mutex_unlock(&db->lock);
	return is_written && wrep_db_revoke(db);
}

/* ---- aborting ------------------------------------------------------------------------------------ */

/* Who waits for an abort: the requests of a refused commit, or one request, or nobody. */
struct abort_work {
	struct wrep_work work;	    /* first */
	struct wrep_commit *commit; /* owned */
	int result;
};

static void lose_plain(struct wrep_db *db, const struct abort_work *a) REQUIRES(db->lock)
{
	const struct wrep_op *op = a->commit ? a->commit->op : a->work.op;

	wrep_logf(
		db->w, 'W',
		"the last writes %s, and are rolled back; their writers must reopen the file name=%s",
		a->commit || db->writing->stall.is_in_doubt ? "are not known to be committed"
							    : "were not committed",
		db->name);
	db->sender.unreported_loss |= !op && !wrep_txn_owner(db);
	db->sender.may_return |= a->commit != NULL;
	if (db->writing)
		db->writing->kept = (struct wrep_kept_attr){0};
	wrep_txn_lose(db);
	if (op)
		note_told(db, op);
	for (op = a->commit ? a->commit->sharers : NULL; op; op = op->next)
		note_told(db, op);
}

static void log_abort(const struct abort_work *a, enum wrep_txn_kind kind)
{
	if (kind == WREP_TXN_COPY && !a->commit && !a->work.op)
		wrep_logf(a->work.db->w, 'W',
			  "a copy is discarded, because it was not a complete database when it was "
			  "closed database=%s",
			  a->work.db->name);
}

/* Discards an ABORTING transaction, and its pages in the kernel's cache. Does nothing if it has
 * ended since the work was queued. No lock held. [applier] */
static void discard(const struct abort_work *a)
{
	struct wrep_db *db = a->work.db;
	struct wrep_file *f = NULL;
	enum wrep_txn_kind kind;
	bool revokes;

	pthread_mutex_lock(&db->lock);
	kind = db->txn.state == WREP_TXN_ABORTING ? db->txn.kind : WREP_TXN_NONE;
	revokes = kind && kind != WREP_TXN_PLAIN && db->txn.revokes;
	pthread_mutex_unlock(&db->lock);
	if (!kind)
		return;
	if (!revokes || !wrep_db_revoke(db)) {
		pthread_mutex_lock(&db->lock);
		f = db->files[WREP_DB] ? wrep_file_ref(db->files[WREP_DB]) : NULL;
		if (kind == WREP_TXN_UNJOURNALED && a->commit && wrep_txn_owner(db))
			wrep_txn_owner(db)->refused = true;
		if (kind == WREP_TXN_UNJOURNALED && revokes && db->life == WREP_REMOVED)
			wrep_txn_removed(db);
		if (kind == WREP_TXN_PLAIN)
			lose_plain(db, a);
		else if (revokes)
			wrep_txn_lose(db);
		else
			wrep_txn_drop(db, WREP_TXN_IDLE);
		wrep_txn_unlock(db);
	}
	if (f)
		db->w->config.host.invalidate(db->w->config.host_ctx, f, 0, 0);
	wrep_file_unref(f);
	log_abort(a, kind);
}

static void tell(struct abort_work *a, int result)
{
	pthread_mutex_lock(&a->work.db->lock);
	assert(a->work.db->sender.aborts);
	a->work.db->sender.aborts--;
	pthread_mutex_unlock(&a->work.db->lock);
	if (a->commit)
		wrep_commit_tell(a->commit, result);
	wrep_work_end(&a->work, result);
}

/* Has a removal overtaken the commit of a regular file? Then those who have it open keep what they
 * wrote, and `a->result` becomes 0, or -ESTALE if there were late writers. */
static bool keep_for_holders(struct abort_work *a)
{
	struct wrep_db *db = a->work.db;
	bool is_removed;

	pthread_mutex_lock(&db->lock);
	is_removed = a->commit && db->life == WREP_REMOVED &&
		     (a->commit->mode == WREP_COMMIT_PLAIN || db->txn.kind == WREP_TXN_PLAIN);
	if (is_removed)
		a->result = db->names.has_late_writes ? -ESTALE : 0;
	if (is_removed && db->names.removal_applied) { /* else the removal does it */
		wrep_plain_let_go(db);
		wrep_txn_drop(db, WREP_TXN_IDLE);
		wrep_db_forget_files(db);
	}
	wrep_txn_unlock(db);
	return is_removed;
}

static void run(struct wrep *w, struct wrep_work *work)
{
	struct abort_work *a = (struct abort_work *)work;

	if (!keep_for_holders(a))
		discard(a);
	tell(a, a->result);
	wrep_waits_look(w);
}

/* Ends an abort at the daemon's stop: revokes the writer's handles, and answers -EIO. */
static void cancel(struct wrep *w, struct wrep_work *work)
{
	struct abort_work *a = (struct abort_work *)work;

	wrep_db_revoke_writer(a->work.db);
	tell(a, -EIO);
}

/* Lets an abort overtake all other jobs, which may wait for the lock of the writer that awaits it. */
static bool overtakes(const struct wrep_work *work)
{
	return true;
}

static void release(struct wrep_work *work)
{
	wrep_commit_free(((struct abort_work *)work)->commit);
}

static const struct wrep_work_ops abort_ops = {
	.name = "abort",
	.run = run,
	.cancel = cancel,
	.overtakes = overtakes,
	.release = release,
};

static struct abort_work *queue(struct wrep_db *db, const struct wrep_work_ops *ops, int result)
	REQUIRES(db->lock)
{
	struct abort_work *a = wrep_db_work_make(sizeof *a, ops, db);

	a->result = result;
	db->sender.aborts++;
	wrep_work_is_about(&a->work, db->id);
	wrep_txn_push_later(db, &a->work);
	return a;
}

int wrep_txn_abort(struct wrep_db *db, enum wrep_abort how, struct wrep_op *op, int result)
{
	const bool is_queued = db->txn.state == WREP_TXN_ABORTING && db->sender.aborts;

	wrep_txn_enter(db, WREP_TXN_ABORTING);
	db->txn.revokes |= how == WREP_ABORT_REVOKING;
	if (op || !is_queued)
		queue(db, &abort_ops, result)->work.op = op;
	return op ? WREP_PENDING : result;
}

void wrep_txn_abort_refused(struct wrep_commit *c, int result)
{
	struct wrep_db *db = c->db;

	pthread_mutex_lock(&db->lock);
	queue(db, &abort_ops, result)->commit = c;
	wrep_txn_unlock(db);
}

void wrep_txn_abort_plain(struct wrep_db *db)
{
	bool is_plain;

	pthread_mutex_lock(&db->lock);
	if (wrep_retry_is_committed(db))
		wrep_txn_drop(db, WREP_TXN_IDLE);
	is_plain = db->txn.kind == WREP_TXN_PLAIN && !db->pending;
	if (is_plain)
		wrep_txn_enter(db, WREP_TXN_ABORTING);
	pthread_mutex_unlock(&db->lock);
	if (is_plain)
		discard(&(struct abort_work){.work.db = db});
}

static bool has_writer(struct wrep_db *db)
{
	LOCK_SCOPE(db->lock);

	return db->pending || db->txn.kind;
}

/* The next write of a living writer may wait for the applier with its page locked, so no drop must wait for that page. */
static void run_unsent(struct wrep *w, struct wrep_work *work)
{
	if (!has_writer(work->db))
		wrep_db_invalidate(work->db, WREP_DB, 0, 0);
	tell((struct abort_work *)work, 0);
	wrep_waits_look(w);
}

static void cancel_unsent(struct wrep *w, struct wrep_work *work)
{
	tell((struct abort_work *)work, 0);
}

/* The kernel caches a write before it sends the request. If the writer is killed in between, the page stays in other programs'
 * mappings, and without a journal nobody rolls it back. A program that is gone may as well have exited, which is too common to
 * cost the cache. So it counts only where SQLite is known to write without a journal. */
int wrep_txn_abort_unsent(struct wrep_db *db, const struct wrep_handle *handle, struct wrep_op *op)
{
	static const struct wrep_work_ops ops = {.name = "unsent write",
						 .run = run_unsent,
						 .cancel = cancel_unsent,
						 .overtakes = overtakes};
	const struct wrep_config *config = &db->w->config;
	const pid_t tid = op ? op->tid : handle->opener;

	if (db->opens < 2 || db->local.wal_mode || db->txn.kind == WREP_TXN_JOURNALED || !tid ||
	    !wrep_opens_as(handle->flags, WREP_ANY_UPDATER) || !wrep_db_holds_database(db))
		return 0;
	if (!config->host.is_killed(config->host_ctx, tid) &&
	    !(db->sender.lacked_journal && config->host.has_ended(config->host_ctx, tid)))
		return 0;
	queue(db, &ops, 0)->work.op = op;
	return op ? WREP_PENDING : 0;
}

static void run_journaled(struct wrep *w, struct wrep_work *work)
{
	wrep_db_revoke_writer(work->db);
	wrep_work_end(work, -EIO);
}

int wrep_txn_abort_journaled(struct wrep_db *db, struct wrep_op *op)
{
	static const struct wrep_work_ops ops = {
		.name = "abort under a journal",
		.run = run_journaled,
		.overtakes = overtakes,
	};
	struct wrep_work *work = wrep_db_work_make(sizeof *work, &ops, db);

	work->op = op;
	wrep_work_is_about(work, db->id);
	wrep_txn_push_later(db, work);
	return WREP_PENDING;
}

/* The suffix of the side file in which a read has found uncommitted writes damaged, or NULL. */
static const char *damaged_side(const struct wrep_db *db) REQUIRES(db->lock)
{
	if (db->files[WREP_JOURNAL] && wrep_journal_is_damaged(db->files[WREP_JOURNAL]))
		return "-journal";
	return db->capture && wrep_capture_is_damaged(db->capture) ? "-wal" : NULL;
}

static void run_damaged(struct wrep *w, struct wrep_work *work)
{
	struct wrep_db *db = work->db;
	const char *side;

	pthread_mutex_lock(&db->lock);
	side = damaged_side(db);
	pthread_mutex_unlock(&db->lock);
	if (side && wrep_db_revoke(db))
		wrep_damagef(w, true,
			     "the disk has damaged uncommitted writes in the %s; they are rolled "
			     "back, and applications must reopen the database database=%s",
			     side, db->name);
	wrep_waits_look(w);
}

void wrep_txn_abort_damaged(struct wrep_db *db)
{
	static const struct wrep_work_ops ops = {
		.name = "abort after damage",
		.run = run_damaged,
		.overtakes = overtakes,
	};
	struct wrep_work *work;

	if (!damaged_side(db))
		return;
	work = wrep_db_work_make(sizeof *work, &ops, db);
	wrep_work_is_about(work, db->id);
	wrep_txn_push_later(db, work);
}

void wrep_txn_release(struct wrep_db *db, struct wrep_handle *handle)
{
	const struct wrep_txn *t = &db->txn;
	/* A journal outlives its writer, and plain.c commits what came through a mapping. */
	const bool ends = t->kind == WREP_TXN_COPY
				  ? !db->opens || (db->opens == 1 && db->extra->reader)
				  : t->kind == WREP_TXN_UNJOURNALED && handle && handle->writes;

	wrep_txn_leave(db, handle);
	wrep_lost_expect_nothing(db, handle);
	if (handle && handle->lost) {
		wrep_lost_forget(db->w, handle);
		db->sender.loss_bars_rename = false;
	}
	if (!ends || t->state == WREP_TXN_COMMITTING)
		return;
	if (t->state == WREP_TXN_UNDONE && !t->failed)
		wrep_txn_drop(db, WREP_TXN_IDLE);
	else
		wrep_txn_abort(db, db->opens ? WREP_ABORT_REVOKING : WREP_ABORT_QUIETLY, NULL, 0);
}

/* ---- the daemon or its mount goes away -------------------------------------------------------------- */

void wrep_txns_hide_uncommitted(struct wrep *w)
{
	struct wrep_db *db;

	WREP_EACH_DB(db, w) {
		pthread_mutex_lock(&db->lock);
		if (db->txn.kind == WREP_TXN_UNJOURNALED && !db->pending)
			wrep_txn_abort(db, WREP_ABORT_REVOKING, NULL, 0);
		wrep_txn_unlock(db);
		wrep_db_hide_uncommitted(db);
	}
}

/* Revokes the writers under a journal. Other transactions end through a handle, and go on. */
static void run_unmounted(struct wrep *w, struct wrep_work *work)
{
	struct wrep_db *db;

	WREP_EACH_DB(db, w) {
		bool is_journaled;

		pthread_mutex_lock(&db->lock);
		is_journaled = db->txn.kind == WREP_TXN_JOURNALED && !db->local.half_applied;
		pthread_mutex_unlock(&db->lock);
		if (is_journaled && wrep_db_revoke_writer(db))
			wrep_logf(w, 'W',
				  "unmounted while a transaction was being written: it was rolled "
				  "back, and the database's file handles are revoked database=%s",
				  db->name);
	}
}

static const struct wrep_work_ops unmounted_ops = {
	.name = "unmounted",
	.run = run_unmounted,
};

void wrep_txns_abort_unmounted(struct wrep *w)
{
	struct wrep_work *work;

	/* This is called repeatedly, because a commit that is undecided when the mount goes may be refused later. */
	if (!atomic_load(&w->standing.unmounted) || wrep_queue_holds(w->queue, unmounted_ops.name))
		return;
	work = wrep_work_make(sizeof *work, &unmounted_ops);
	wrep_work_is_sweep(work);
	wrep_queue_push(w->queue, work);
}

void wrep_unmounted(struct wrep *w)
{
	atomic_store(&w->standing.unmounted, true);
	wrep_txns_abort_unmounted(w);
}
