/* Carries out the action that flock_steps.c names, without the mutex. The end of the action makes the lock due again. */
#include <assert.h>
#include <stddef.h>
#include "base/report.h"
#include "base/work.h"
#include "db/files.h"
#include "db/table.h"
#include "lock/flock.h"
#include "txn/abort.h"
#include "txn/plain.h"
#include "txn/sender.h"
#include "txn/unjournaled.h"

void wrep_flock_free(struct wrep_flock *l)
{
	wrep_written_clear(&l->written);
	wrep_file_unref(l->file);
	free(l);
}

/* Notes that an action of the lock has ended, and makes the lock due. `l` may be freed afterwards. */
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

/* Have writes to `db` been rolled back since `since_ns`? False if that is 0. */
static bool has_lost_writes(const struct wrep_db *db, uint64_t since_ns) REQUIRES(db->lock)
{
	return since_ns && (db->extra->lost_ns >= since_ns ||
			    (db->txn.kind == WREP_TXN_PLAIN && db->txn.state == WREP_TXN_ABORTING));
}

/* Commits the gathered writes of `db`. It also fails if writes were rolled back after `since_ns`. */
static void commit(struct wrep_flock *l, struct wrep_db *db, uint64_t since_ns)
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
	c->follows_loss = has_lost_writes(db, since_ns);
	if (wrep_txn_is_plain(db))
		rc = wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, &c->op);
	wrep_txn_unlock(db);
	if (rc == WREP_PENDING)
		return; // NOLINT(clang-analyzer-unix.Malloc): committed() frees it
	note_end(l, rc || c->follows_loss ? -EIO : 0);
	free(c);
}

/* The locked file's database, or NULL if the file is not replicated. */
static struct wrep_db *db_of(const struct wrep_flock *l)
{
	return wrep_file_now(l->file)->db;
}

/* Notes in the lock whether writes to `db` were rolled back after `since_ns`. The file stays in l->written if it has
 * uncommitted ones. */
static void audit(struct wrep_flock *l, struct wrep_db *db, uint64_t since_ns)
{
	pthread_mutex_lock(&db->lock);
	pthread_mutex_lock(l->w->flocks->lock);
	l->has_lost_writes |= has_lost_writes(db, since_ns);
	if (db->pending && db->txn.kind == WREP_TXN_PLAIN && l->loss == WREP_LOSS_AUDITED) {
		l->loss = WREP_LOSS_SUSPENDED;
		l->is_undecided = true;
	}
	if (db != db_of(l) && (db->txn.kind || db->pending))
		wrep_flock_note_written(l, db->id, since_ns);
	l->audited_count = HASH_COUNT(l->written);
	pthread_mutex_unlock(l->w->flocks->lock);
	pthread_mutex_unlock(&db->lock);
}

/* Visits the locked file and the other written ones. */
static void visit_files(struct wrep_flock *l, struct wrep_flock_action *a,
			void (*visit)(struct wrep_flock *l, struct wrep_db *db, uint64_t since_ns))
{
	if (db_of(l))
		visit(l, db_of(l), a->written_ns);
	for (const struct wrep_written *file = a->written; file; file = file->hh.next) {
		struct wrep_db *db = wrep_db_by_id(l->w, file->id);

		if (db)
			visit(l, db, file->since_ns);
		wrep_db_unref(db);
	}
	wrep_written_clear(&a->written);
}

static void commit_all(struct wrep_flock *l, struct wrep_flock_action *a)
{
	visit_files(l, a, commit);
	note_end(l, 0);
}

/* Audits all written files. A lock on a revoked file stays lost: this node may have given its ranges away (fcntl_lease.c). */
static void audit_all(struct wrep_flock *l, struct wrep_flock_action *a)
{
	visit_files(l, a, audit);
	if (wrep_file_validity(l->file) == WREP_HANDLES_REVOKED) {
		LOCK_SCOPE(*l->w->flocks->lock);
		l->has_lost_writes |= l->loss != WREP_LOSS_NONE;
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

/* Commits the file unchanged if it has no commit after entry `index`, so that a previous holder's commit that is still under
 * way fails. Not if the node may not write: a standby may never. */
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

/* The applier catches up in three works, one after the other. A single work in both lanes would make all names wait for
 * the locked file. */
enum stage {
	AWAIT_NAMES, /* first, because writes to a file may wait behind a change of its name */
	AWAIT_FILES, /* all that a lock may not pass (base/work.h) */
	AWAIT_LOCKED_FILE
};

struct barrier {
	struct wrep_work work; /* first */
	struct wrep_flock *lock;
	enum stage stage;
};

static void push_barrier(struct wrep_flock *l, enum stage stage);

static void pass_barrier(struct wrep *w, struct wrep_work *work)
{
	const struct barrier *b = (struct barrier *)work;
	struct wrep_flock *l = b->lock;

	/* Files that have stayed open through a snapshot transfer show their previous content until its end.
	 * A commit that waits for space or descriptors may hold what the previous holder wrote to another file. */
	if (atomic_load(&w->transfer.keeping) != WREP_KEEPING_NONE ||
	    wrep_queue_starves_before(w->queue, work))
		end_and_advance(l, -EAGAIN);
	else if (b->stage != AWAIT_LOCKED_FILE)
		push_barrier(l, b->stage + 1);
	else
		end_and_advance(l, 0);
}

static void cancel_barrier(struct wrep *w, struct wrep_work *work)
{
	end_and_advance(((struct barrier *)work)->lock, -EIO);
}

static void push_barrier(struct wrep_flock *l, enum stage stage)
{
	static const struct wrep_work_ops ops = {.name = "flock",
						 .run = pass_barrier,
						 .cancel = cancel_barrier,
						 .follows_log = true,
						 .is_no_progress = true};
	struct barrier *b = wrep_work_make(sizeof *b, &ops);

	b->lock = l;
	b->stage = stage;
	b->work.grants_lock = stage == AWAIT_FILES;
	b->work.holder = (pid_t)l->claim.process;
	if (stage == AWAIT_NAMES)
		wrep_work_is_about(&b->work, WREP_LANE_NAMES);
	else if (stage == AWAIT_LOCKED_FILE)
		wrep_work_is_about(&b->work, WREP_FLOCK_ID(l->claim.file));
	wrep_queue_push(l->w->queue, &b->work);
}

static void synced(struct rlog_sync *sync, int result)
{
	struct wrep_flock *l = (void *)((char *)sync - offsetof(struct wrep_flock, sync));

	if (result)
		note_end(l, result); /* it rests until a tick anyway */
	else
		push_barrier(l, AWAIT_NAMES);
}

/* Waits until this node has applied all earlier commits. The `read_index` of the grant, if not 0, saves a round trip. */
static void catch_up(struct wrep_flock *l, uint64_t read_index)
{
	l->sync = (struct rlog_sync){.done = synced};
	if ((read_index && l->w->delivery.last >= read_index) || rlog_sync(l->w->log, &l->sync))
		push_barrier(l, AWAIT_NAMES);
}

/* The kernel forgets the pages of a file whose lock is lost, so that the next read through the handle waits or fails. The lock
 * does not wait for this, because a request that waits for the lock may hold a page. */
struct forgetting {
	struct wrep_work work;	/* first */
	struct wrep_file *file; /* a reference */
};

static void forget_pages(struct wrep *w, struct wrep_work *work)
{
	w->config.host.invalidate(w->config.host_ctx, ((struct forgetting *)work)->file, 0, 0);
}

static void release_forgetting(struct wrep_work *work)
{
	wrep_file_unref(((struct forgetting *)work)->file);
}

static void discard(struct wrep_flock *l)
{
	static const struct wrep_work_ops ops = {.name = "lost flock",
						 .run = forget_pages,
						 .release = release_forgetting};
	struct wrep_db *db = db_of(l);
	bool discards = false;

	if (db) {
		struct forgetting *f = wrep_work_make(sizeof *f, &ops);

		pthread_mutex_lock(&db->lock);
		discards = l->claim.is_exclusive && db->txn.kind == WREP_TXN_PLAIN &&
			   db->txn.state == WREP_TXN_WRITING && !db->pending;
		if (discards)
			wrep_txn_abort(db, WREP_ABORT_QUIETLY, NULL, -EIO);
		wrep_txn_unlock(db);
		f->file = wrep_file_ref(wrep_file_now(l->file));
		wrep_work_is_about(&f->work, db->id);
		wrep_queue_push(l->w->queue, &f->work);
	}
	pthread_mutex_lock(l->w->flocks->lock);
	l->is_tainted = false;
	l->has_lost_writes |= discards;
	pthread_mutex_unlock(l->w->flocks->lock);
	note_end(l, 0);
}

static void log_outcome(struct wrep_flock *l, bool is_regained)
{
	const char *what = l->is_lease ? "an fcntl lock" : "a flock";
	const struct wrep_db *db = db_of(l);

	if (db && is_regained)
		wrep_logf(
			l->w, 'I',
			"regained %s: nobody else had it after its lease ended name=%s process=%u",
			what, db->name, l->claim.process);
	else if (db)
		wrep_logf(l->w, 'W',
			  "lost %s: its lease has ended; the program must close the file or "
			  "unlock it name=%s process=%u",
			  what, db->name, l->claim.process);
	note_end(l, 0);
}

static void act(struct wrep_flock *l, struct wrep_flock_action *a)
{
	if (a->kind == ANSWER && a->op)
		a->op->done(a->op, a->result);
	else if (a->kind == COMMIT)
		commit_all(l, a);
	else if (a->kind == CATCH_UP)
		catch_up(l, a->index);
	else if (a->kind == FENCE)
		fence(l, a->index);
	else if (a->kind == DISCARD)
		discard(l);
	else if (a->kind == AUDIT)
		audit_all(l, a);
	else if (a->kind == LOG_LOSS || a->kind == LOG_RETURN)
		log_outcome(l, a->kind == LOG_RETURN);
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
