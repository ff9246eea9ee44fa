/* The way of a call of flock(2). The calls of one handle take their turns, each through these steps:
 *
 *	IDLE --> COMMITTING --> ASKING --> CATCHING_UP --> FENCING --> answered
 *
 * LOCK_UN is answered after COMMITTING. A lock that holds within this node only asks.
 *
 * A holder that has lost its lease may still have a commit on the way to the log. So where the leader has such a doubt,
 * the next exclusive holder first commits the file unchanged. The late commit then names an old version, and every node
 * refuses it.
 *
 * A node that does not catch up in time gives the lock back (delegation/flock.h). A call with LOCK_NB then fails with
 * ENOLCK. Any other call catches up without the lock, and asks again.
 *
 * decide() runs under the lock of the delegations, and names one action. That is carried out without the lock, and its
 * end makes the lock due again.
 */
#include "file/flock_steps.h"

#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include "base/report.h"
#include "base/work.h"
#include "db/table.h"
#include "delegation/delegation.h"
#include "txn/abort.h"
#include "txn/kept_attr.h"
#include "txn/plain.h"
#include "txn/sender.h"
#include "txn/unjournaled.h"

#define FENCE_ROUNDS_MAX 200 /* at least a tick each */

struct action {
	enum { NOTHING, ANSWER, COMMIT, CATCH_UP, FENCE, DISCARD, FREE } kind;
	struct wrep_op *op; /* ANSWER; may be NULL */
	int result;
	uint64_t written[WREP_FLOCK_WRITTEN_MAX]; /* COMMIT: ids, or 0 */
	pid_t process;
	uint64_t index; /* FENCE: the file needs a commit behind this entry */
};

void wrep_flock_mark_due(struct wrep_flock *l)
{
	struct wrep_flocks *all = l->w->flocks;

	if (!l->is_due)
		TAILQ_INSERT_TAIL(&all->due, l, due);
	l->is_due = true;
	all->has_due = true;
}

void wrep_flock_changed(void *ctx, struct wrep_flock_claim *claim, int result)
{
	struct wrep_flock *l = (struct wrep_flock *)claim;

	if (claim->state == WREP_FLOCK_NONE)
		l->result = result;
	l->is_behind |= result == -ENOLCK;
	l->is_tainted |= claim->state == WREP_FLOCK_LOST && l->is_reported;
	wrep_flock_mark_due(l);
}

void wrep_flock_free(struct wrep_flock *l)
{
	wrep_file_unref(l->file);
	free(l);
}

/* ---- deciding ------------------------------------------------------------------------------------ */

void wrep_flock_widen(struct wrep_flock_claims *claims, const struct wrep_flock *l)
{
	if (l->id && rlog_format_needed(l->w->log) >= RLOG_FORMAT_DELEGATIONS)
		wrep_flock_claims_adopt(claims, l->number, l->id, rlog_clock_ms());
}

/* All locks on a file are decided in one place, also while the file turns into a database or out of one. */
static void choose_scope(struct wrep_flock_claims *claims, struct wrep_flock *l)
{
	const struct wrep_flock *other;

	wrep_flock_widen(claims, l);
	if (l->claim.state != WREP_FLOCK_NONE)
		return;
	l->claim.is_local = !l->id || rlog_format_needed(l->w->log) < RLOG_FORMAT_DELEGATIONS;
	l->claim.file = l->claim.is_local ? l->number : l->id;
	TAILQ_FOREACH(other, &l->w->flocks->all, link) {
		if (other->number == l->number && other->claim.state != WREP_FLOCK_NONE &&
		    other->claim.state != WREP_FLOCK_LOST) {
			l->claim.is_local = other->claim.is_local;
			l->claim.file = other->claim.file;
		}
	}
}

static void answer(struct wrep_flock *l, int result, struct action *a)
{
	struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);

	*a = (struct action){.kind = ANSWER, .op = call->op, .result = result};
	TAILQ_REMOVE(&l->calls, call, link);
	free(call);
	l->step = WREP_STEP_IDLE;
	wrep_flock_mark_due(l);
}

static void let_go(struct wrep_flock_claims *claims, struct wrep_flock *l)
{
	l->is_reported = false;
	wrep_flock_claims_release(claims, &l->claim, rlog_clock_ms());
}

static void ask(struct wrep_flock_claims *claims, struct wrep_flock *l,
		const struct wrep_flock_call *call)
{
	choose_scope(claims, l);
	l->is_reported = l->is_behind = false;
	l->step = WREP_STEP_ASKING;
	l->claim.is_exclusive = call->operation == LOCK_EX;
	l->claim.is_try = call->is_try;
	l->claim.process = (uint32_t)call->process;
	wrep_flock_claims_ask(claims, &l->claim, rlog_clock_ms());
}

/* The previous lock, if there was one, has nothing left to commit. `result` is the outcome of that. */
static void proceed(struct wrep_flock_claims *claims, struct wrep_flock *l, int result,
		    struct action *a)
{
	const struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);
	const bool is_lost = l->claim.state == WREP_FLOCK_LOST && l->is_reported;

	if (is_lost && call->operation != LOCK_UN) {
		answer(l, -EIO, a);
	} else if (result || call->operation == LOCK_UN) {
		let_go(claims, l);
		answer(l, is_lost ? -EIO : result, a);
	} else {
		l->fence_rounds = 0;
		ask(claims, l, call);
	}
}

static void begin(struct wrep_flock_claims *claims, struct wrep_flock *l, struct action *a)
{
	const struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);
	const bool holds = l->claim.state == WREP_FLOCK_HELD && l->is_reported;

	if (holds && call->operation == (l->claim.is_exclusive ? LOCK_EX : LOCK_SH)) {
		answer(l, 0, a);
	} else if (holds && !l->claim.is_local) {
		*a = (struct action){.kind = COMMIT, .process = (pid_t)l->claim.process};
		memcpy(a->written, l->written, sizeof a->written);
		memset(l->written, 0, sizeof l->written);
		l->step = WREP_STEP_COMMITTING;
		l->claim.committing_ms = rlog_clock_ms();
		l->result = 0;
	} else {
		proceed(claims, l, 0, a);
	}
}

/* This node has caught up since the grant, so it has delivered the version on which a late commit is built. */
static void begin_fence(struct wrep_flock *l, struct action *a)
{
	struct wrep_flocks *all = l->w->flocks;
	const uint64_t delivered = l->w->delivery.last, delivering = l->w->delivery.current;

	if (all->doubt != l->claim.doubt)
		all->doubt_index = delivering > delivered ? delivering : delivered;
	all->doubt = l->claim.doubt;
	*a = (struct action){.kind = FENCE, .index = all->doubt_index};
	l->step = WREP_STEP_FENCING;
	l->fence_rounds++;
}

/* Begins to catch up, or rests after an attempt that has failed. */
static void go_on_catching_up(struct wrep_flock *l, struct action *a)
{
	if (l->step != WREP_STEP_ASKING) {
		l->step = WREP_STEP_RESTING;
		return;
	}
	a->kind = CATCH_UP;
	l->step = WREP_STEP_CATCHING_UP;
	if (l->claim.state == WREP_FLOCK_HELD && !l->claim.catching_up_ms)
		l->claim.catching_up_ms = rlog_clock_ms();
}

/* The call has been ASKING; or CATCHING_UP or FENCING, with the outcome l->result. */
static void conclude(struct wrep_flock_claims *claims, struct wrep_flock *l, struct action *a)
{
	const struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);
	const bool has_caught_up = l->step == WREP_STEP_CATCHING_UP || l->step == WREP_STEP_FENCING;

	if (call->operation == LOCK_UN) { /* it was interrupted */
		proceed(claims, l, 0, a);
	} else if (l->is_behind && l->step == WREP_STEP_CATCHING_UP && !l->result) {
		ask(claims, l, call);
	} else if (l->is_behind) {
		go_on_catching_up(l, a);
	} else if (l->claim.state == WREP_FLOCK_NONE) {
		answer(l, l->result, a);
	} else if (l->claim.state == WREP_FLOCK_LOST) {
		let_go(claims, l);
		ask(claims, l, call);
	} else if (l->claim.state != WREP_FLOCK_HELD || l->step == WREP_STEP_RESTING) {
		return;
	} else if (l->step == WREP_STEP_CATCHING_UP && !l->result && l->claim.doubt &&
		   l->claim.is_exclusive) {
		begin_fence(l, a);
	} else if (l->claim.is_local || (has_caught_up && !l->result)) {
		l->is_reported = true;
		l->claim.catching_up_ms = 0;
		answer(l, 0, a);
	} else if (l->fence_rounds >= FENCE_ROUNDS_MAX) {
		proceed(claims, l, -EIO, a);
	} else {
		go_on_catching_up(l, a);
	}
}

/* The action that is under way may never end. True: a call that must not wait for it is answered. */
static bool answer_while_behind(struct wrep_flock *l, struct action *a)
{
	const struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);

	if (!l->awaited && l->step == WREP_STEP_IDLE)
		l->is_behind = false;
	if (!l->is_behind || !call || (!call->is_try && call->operation != LOCK_UN))
		return false;
	answer(l, call->operation == LOCK_UN ? 0 : -ENOLCK, a);
	return true;
}

static void decide(struct wrep_flock_claims *claims, struct wrep_flock *l, struct action *a)
{
	struct wrep_flocks *all = l->w->flocks;

	if (answer_while_behind(l, a) || l->awaited)
		return;
	if (l->claim.state == WREP_FLOCK_HELD &&
	    wrep_flock_claim_is_lost(claims, &l->claim, rlog_clock_ms()))
		wrep_flock_claims_tick(claims, rlog_clock_ms());
	if (l->is_tainted) {
		a->kind = DISCARD;
	} else if (TAILQ_EMPTY(&l->calls)) {
		if (l->claim.state != WREP_FLOCK_NONE || l->is_due)
			return;
		if (l->handle)
			HASH_DELETE(hh, all->by_handle, l); // NOLINT(clang-analyzer-*): it is there
		TAILQ_REMOVE(&all->all, l, link);
		all->count--;
		a->kind = FREE;
	} else if (l->step == WREP_STEP_IDLE) {
		begin(claims, l, a);
	} else if (l->step == WREP_STEP_COMMITTING) {
		proceed(claims, l, l->result, a);
	} else {
		conclude(claims, l, a);
	}
	l->awaited += a->kind != NOTHING && a->kind != ANSWER && a->kind != FREE;
}

/* ---- acting -------------------------------------------------------------------------------------- */

/* One of the lock's actions has ended. `l` may be freed afterwards. */
static void note_end(struct wrep_flock *l, int result)
{
	struct wrep *w = l->w;

	wrep_delegations_enter_flock(w);
	l->awaited--;
	if (result || l->step == WREP_STEP_CATCHING_UP)
		l->result = result;
	wrep_flock_mark_due(l);
	wrep_delegations_leave_flock(w);
}

static void end_and_advance(struct wrep_flock *l, int result)
{
	struct wrep *w = l->w;

	note_end(l, result);
	wrep_flock_advance(w);
}

struct commit {
	struct wrep_op op; /* first */
	struct wrep_flock *lock;
	bool is_reported; /* False for other files: their next fsync or close reports a failure. */
};

static void committed(struct wrep_op *op, int result)
{
	const struct commit c = *(struct commit *)op;

	free(op);
	end_and_advance(c.lock, c.is_reported && result ? -EIO : 0);
}

/* Commits the gathered writes of `db`; with a `process`, only if that has written last. */
static void commit(struct wrep_flock *l, struct wrep_db *db, pid_t process)
{
	struct commit *c = malloc(sizeof *c);
	int rc = 0;

	if (!c)
		abort(); /* as wrep_work_make() */
	*c = (struct commit){{.done = committed}, l, !process};
	wrep_delegations_enter_flock(l->w);
	l->awaited++;
	wrep_delegations_leave_flock(l->w);
	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	if (db->txn.kind == WREP_TXN_PLAIN && (!process || db->txn.process == process))
		rc = wrep_unjournaled_commit(db, WREP_TRIGGER_SYNC, &c->op);
	wrep_txn_unlock(db);
	if (rc == WREP_PENDING)
		return; // NOLINT(clang-analyzer-unix.Malloc): committed() frees it
	free(c);
	note_end(l, rc && !process ? -EIO : 0);
}

/* NULL: the file is not replicated. */
static struct wrep_db *db_of(const struct wrep_flock *l)
{
	return l->file ? wrep_file_now(l->file)->db : NULL;
}

static void commit_all(struct wrep_flock *l, const struct action *a)
{
	if (db_of(l))
		commit(l, db_of(l), 0);
	for (unsigned i = 0; i < WREP_FLOCK_WRITTEN_MAX; i++) {
		struct wrep_db *db = a->written[i] ? wrep_db_by_id(l->w, a->written[i]) : NULL;

		if (db)
			commit(l, db, a->process);
		wrep_db_unref(db);
	}
	note_end(l, 0);
}

static void fence_committed(struct wrep_op *op, int result)
{
	struct wrep_flock *l = ((struct commit *)op)->lock;

	free(op);
	/* The next round finds out. A full log does not take the late commit either. */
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

/* A node that may not write does without. */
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
		if (db->local.index <= index && db->life == WREP_LIVE && db->opens &&
		    db->files[WREP_DB] && wrep_db_keeps_users(db) && wrep_writers_may_go_on(l->w))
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

	if (work->scope == WREP_WORK_SWEEP)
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
		wrep_work_is_about(&b->work, l->claim.file);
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
			  "lost a flock: its lease has ended; the program must close the file or "
			  "unlock it name=%s process=%u",
			  db->name, l->claim.process);
		pthread_mutex_lock(&db->lock);
		if (l->claim.is_exclusive && db->txn.kind == WREP_TXN_PLAIN &&
		    db->txn.state == WREP_TXN_WRITING && !db->pending)
			wrep_txn_abort(db, WREP_ABORT_QUIETLY, NULL, -EIO);
		wrep_txn_unlock(db);
	}
	wrep_delegations_enter_flock(l->w);
	l->is_tainted = false;
	wrep_delegations_leave_flock(l->w);
	b->lock = l;
	wrep_work_is_about(&b->work, l->claim.file);
	wrep_queue_push(l->w->queue, &b->work);
}

static void act(struct wrep_flock *l, const struct action *a)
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

void wrep_flock_advance(struct wrep *w)
{
	struct wrep_flocks *all = w->flocks;

	while (all->has_due) {
		struct wrep_flock_claims *claims = wrep_delegations_enter_flock(w);
		struct wrep_flock *l = all->is_stopped ? NULL : TAILQ_FIRST(&all->due);
		struct action a = {0};

		if (l) {
			TAILQ_REMOVE(&all->due, l, due);
			l->is_due = false;
			decide(claims, l, &a);
		} else {
			all->has_due = false;
		}
		wrep_delegations_leave_flock(w);
		act(l, &a);
	}
}
