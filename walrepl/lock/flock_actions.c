/* Carries out the action that flock_steps.c names, without the mutex. The end of the action makes the lock due again. */
#include <assert.h>
#include <stddef.h>
#include "base/report.h"
#include "base/work.h"
#include "db/files.h"
#include "db/permission.h"
#include "db/table.h"
#include "db/users.h"
#include "lock/flock.h"
#include "txn/abort.h"
#include "txn/plain.h"
#include "txn/sender.h"
#include "txn/unjournaled.h"

void wrep_flock_free(struct wrep_flock *l)
{
	wrep_file_unref(l->file);
	free(l);
}

/* One of the lock's actions has ended. `l` may be freed afterwards. */
static void note_end(struct wrep_flock *l, int result)
{
	LOCK_SCOPE(*l->w->flocks->lock);
	assert(l->awaited > 0);
	l->awaited--;
	if (result || l->step == WREP_STEP_CATCHING_UP)
		l->result = result;
	wrep_flock_mark_due(l->w->flocks, l);
}

static void end_and_advance(struct wrep_flock *l, int result)
{
	struct wrep *w = l->w;

	note_end(l, result);
	wrep_locks_advance(w);
}

struct commit {
	struct wrep_op op; /* first */
	struct wrep_flock *lock;
	bool follows_loss;
};

static void committed(struct wrep_op *op, int result)
{
	const struct commit c = *(struct commit *)op;

	free(op);
	end_and_advance(c.lock, result || c.follows_loss ? -EIO : 0);
}

/* Commits the gathered writes of `db`. It also fails if writes were taken back earlier under the lock. */
static void commit(struct wrep_flock *l, struct wrep_db *db, const struct wrep_flock_action *a)
{
	struct commit *c = malloc(sizeof *c);
	int rc = 0;

	if (!c)
		abort(); /* as wrep_work_make() */
	*c = (struct commit){.op.done = committed, .lock = l};
	pthread_mutex_lock(l->w->flocks->lock);
	l->awaited++;
	pthread_mutex_unlock(l->w->flocks->lock);
	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	c->follows_loss = a->written_ns && db->extra->lost_ns >= a->written_ns;
	if (wrep_txn_is_plain(db))
		rc = wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, &c->op);
	wrep_txn_unlock(db);
	if (rc == WREP_PENDING)
		return; // NOLINT(clang-analyzer-unix.Malloc): committed() frees it
	note_end(l, rc || c->follows_loss ? -EIO : 0);
	free(c);
}

/* NULL: the file is not replicated. */
static struct wrep_db *db_of(const struct wrep_flock *l)
{
	return wrep_file_now(l->file)->db;
}

static void commit_all(struct wrep_flock *l, const struct wrep_flock_action *a)
{
	struct wrep_db *db;

	if (db_of(l))
		commit(l, db_of(l), a);
	if (a->commits_all)
		WREP_EACH_USED_DB(db, l->w)
			if (db != db_of(l))
				commit(l, db, a);
	for (unsigned i = 0; !a->commits_all && i < WREP_FLOCK_WRITTEN_MAX; i++) {
		db = a->written[i] ? wrep_db_by_id(l->w, a->written[i]) : NULL;
		if (db)
			commit(l, db, a);
		wrep_db_unref(db);
	}
	note_end(l, 0);
}

static void fence_committed(struct wrep_op *op, int result)
{
	struct wrep_flock *l = ((struct commit *)op)->lock;

	free(op);
	/* The next round finds out. With a full log the lock stays unfenced. */
	end_and_advance(l, result == -ENOSPC ? 0 : -EAGAIN);
}

/* Commits the file with the content and the times that it has. WREP_PENDING, or -errno. */
static int commit_unchanged(struct wrep_db *db, struct wrep_op *op) REQUIRES(db->lock)
{
	struct wrep_file *f = db->files[WREP_DB];
	struct stat st;
	int rc;

	if (db->pending || fstat(f->fd, &st) < 0)
		return -EAGAIN;
	if (db->txn.kind != WREP_TXN_PLAIN) {
		rc = wrep_plain_write(db, &(struct wrep_write){.file = f,
							       .off = (uint64_t)st.st_size,
							       .op = op});
		/* A truncation to the same size would leave nothing to commit. */
		if (!rc)
			rc = wrep_overlay_truncate(db->overlay, (uint64_t)st.st_size + 1);
		if (!rc && wrep_overlay_truncate(db->overlay, (uint64_t)st.st_size))
			return wrep_txn_abort(db, WREP_ABORT_QUIETLY, op, -EIO);
		if (rc)
			return rc;
		wrep_unjournaled_set_times(db, &(struct wrep_attr){.valid = WREP_ATTR_TIMES,
								   .atime = st.st_atim,
								   .mtime = st.st_mtim});
	}
	rc = wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, op);
	return rc ? rc : -EAGAIN;
}

static void set_late_version(struct wrep_flock *l, uint64_t version)
{
	LOCK_SCOPE(*l->w->flocks->lock);
	l->late_version = version;
}

/* A node that may not write does not wait for that right, which a standby may never get. */
static void fence(struct wrep_flock *l, uint64_t index)
{
	struct wrep_db *db = db_of(l);
	struct commit *c = malloc(sizeof *c);
	int rc = 0;

	if (!c)
		abort(); /* as wrep_work_make() */
	*c = (struct commit){.op.done = fence_committed, .lock = l};
	if (db) {
		pthread_mutex_lock(&db->lock);
		const bool is_needed = db->local.index <= index && wrep_db_keeps_users(db);

		set_late_version(l, is_needed ? db->local.version + 1 : 0);
		if (is_needed && db->life == WREP_LIVE && db->opens && db->files[WREP_DB] &&
		    wrep_writers_may_go_on(l->w))
			rc = commit_unchanged(db, &c->op);
		wrep_txn_unlock(db);
	}
	if (rc == WREP_PENDING)
		return; // NOLINT(clang-analyzer-unix.Malloc): fence_committed() frees it
	free(c);
	note_end(l, rc);
}

/* The applier catches up in two works: a sweep for all files that it can write now, and then one that waits for the
 * locked file in any case. */
struct barrier {
	struct wrep_work work; /* first */
	struct wrep_flock *lock;
};

static void push_barrier(struct wrep_flock *l, bool is_sweep);

static void pass_barrier(struct wrep *w, struct wrep_work *work)
{
	struct wrep_flock *l = ((struct barrier *)work)->lock;

	/* Files that have stayed open through a snapshot transfer show their previous content until its end. */
	if (atomic_load(&w->transfer.keeping) != WREP_KEEPING_NONE)
		end_and_advance(l, -EAGAIN);
	else if (work->scope == WREP_WORK_SWEEP)
		push_barrier(l, false);
	else
		end_and_advance(l, 0);
}

static void cancel_barrier(struct wrep *w, struct wrep_work *work)
{
	end_and_advance(((struct barrier *)work)->lock, -EIO);
}

static void push_barrier(struct wrep_flock *l, bool is_sweep)
{
	static const struct wrep_work_ops ops = {.name = "flock",
						 .run = pass_barrier,
						 .cancel = cancel_barrier,
						 .follows_log = true,
						 .is_no_progress = true};
	struct barrier *b = wrep_work_make(sizeof *b, &ops);

	b->lock = l;
	if (is_sweep)
		wrep_work_is_sweep(&b->work);
	else
		wrep_work_is_about(&b->work, WREP_FLOCK_ID(l->claim.file));
	wrep_queue_push(l->w->queue, &b->work);
}

static void synced(struct rlog_sync *sync, int result)
{
	struct wrep_flock *l = (void *)((char *)sync - offsetof(struct wrep_flock, sync));

	if (result)
		note_end(l, result); /* it rests until a tick anyway */
	else
		push_barrier(l, true);
}

static void catch_up(struct wrep_flock *l)
{
	l->sync = (struct rlog_sync){.done = synced};
	if (rlog_sync(l->w->log, &l->sync))
		push_barrier(l, true);
}

/* The lock is lost. The kernel forgets the file's pages, so that the next read through the handle fails. */
static void forget_pages(struct wrep *w, struct wrep_work *work)
{
	struct wrep_flock *l = ((struct barrier *)work)->lock;

	if (db_of(l))
		w->config.host.invalidate(w->config.host_ctx, wrep_file_now(l->file), 0, 0);
	end_and_advance(l, 0);
}

static void discard(struct wrep_flock *l)
{
	static const struct wrep_work_ops ops = {.name = "lost flock",
						 .run = forget_pages,
						 .cancel = cancel_barrier};
	struct barrier *b = wrep_work_make(sizeof *b, &ops);
	struct wrep_db *db = db_of(l);

	if (db) {
		wrep_logf(l->w, 'W',
			  "lost %s: its lease has ended; the program must close the file or "
			  "unlock it name=%s process=%u",
			  l->is_lease ? "an fcntl lock" : "a flock", db->name, l->claim.process);
		pthread_mutex_lock(&db->lock);
		if (l->claim.is_exclusive && db->txn.kind == WREP_TXN_PLAIN &&
		    db->txn.state == WREP_TXN_WRITING && !db->pending)
			wrep_txn_abort(db, WREP_ABORT_QUIETLY, NULL, -EIO);
		wrep_txn_unlock(db);
	}
	pthread_mutex_lock(l->w->flocks->lock);
	l->is_tainted = false;
	pthread_mutex_unlock(l->w->flocks->lock);
	b->lock = l;
	wrep_work_is_about(&b->work, WREP_FLOCK_ID(l->claim.file));
	wrep_queue_push(l->w->queue, &b->work);
}

static void act(struct wrep_flock *l, const struct wrep_flock_action *a)
{
	if (a->kind == ANSWER && a->op)
		a->op->done(a->op, a->result);
	else if (a->kind == COMMIT)
		commit_all(l, a);
	else if (a->kind == CATCH_UP)
		catch_up(l);
	else if (a->kind == FENCE)
		fence(l, a->index);
	else if (a->kind == DISCARD)
		discard(l);
	else if (a->kind == FREE)
		wrep_flock_free(l);
}

void wrep_locks_advance(struct wrep *w)
{
	struct wrep_flocks *all = w->flocks;

	while (all->has_due) {
		pthread_mutex_lock(all->lock);
		struct wrep_flock *l = all->is_stopped ? NULL : TAILQ_FIRST(&all->due);
		struct wrep_flock_action a = {0};

		if (l) {
			TAILQ_REMOVE(&all->due, l, due);
			assert(l->is_due);
			l->is_due = false;
			wrep_flock_decide(all, l, &a);
		} else {
			all->has_due = false;
		}
		pthread_mutex_unlock(all->lock);
		act(l, &a);
	}
}
