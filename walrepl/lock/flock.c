/* flock(2), by the rules of delegation/flock.h. A handle has a `struct wrep_flock` while it holds, requests or has lost a lock.
 * The calls of one handle take their turns, each through these steps:
 *
 *	IDLE --> COMMITTING --> ASKING --> CATCHING_UP --> FENCING --> answered
 *
 * LOCK_UN is answered after COMMITTING. A lock that holds within this node only asks. A range lease is such a struct too, and
 * takes the same steps.
 *
 * A holder that has lost its lease may still have a commit on the way to the log. So where the leader has such a doubt,
 * the next exclusive holder first commits the file unchanged. The late commit then names an old version, and every node
 * refuses it. A node that cannot commit gets the lock *unfenced*: if another commit then comes before its first, it must not write.
 *
 * A node that does not catch up in time gives the lock back (delegation/flock.h). A call with LOCK_NB then fails with
 * ENOLCK. Any other call catches up without the lock, and asks again.
 *
 * decide() runs under the lock of the delegations, and names one action. That is carried out without the lock, and its
 * end makes the lock due again.
 */
#include "lock/flock.h"

#include <assert.h>
#include <errno.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include "base/array.h"
#include "base/report.h"
#include "base/work.h"
#include "db/files.h"
#include "db/naming.h"
#include "db/table.h"
#include "db/users.h"
#include "delegation/delegation.h"
#include "delegation/flock.h"
#include "file/file.h"
#include "local/local.h"
#include "local/undecided.h"
#include "locks.h"
#include "sqlite/formats.h"
#include "sqlite/wal_index.h"
#include "txn/abort.h"
#include "txn/plain.h"
#include "txn/sender.h"
#include "txn/unjournaled.h"
#include "txn/waits.h"

/* The lock of the delegations guards all these structs (wrep_delegations_enter_flock()). */

/* The other files that its process has written are committed before a lock ends; if they are more than this, all files are.
 * All processes that the daemon cannot see count as one, number 0. */
#define WREP_FLOCK_WRITTEN_MAX 16

/* One call of flock(2), or the end of the handle. */
struct wrep_flock_call {
	struct wrep_op *op; /* NULL: nobody waits for it */
	int operation;	    /* LOCK_SH, LOCK_EX or LOCK_UN */
	bool is_try;
	bool raises, tests; /* of a range lease */
	pid_t process;
	TAILQ_ENTRY(wrep_flock_call) link;
};

/* How far the first call of a lock has come. */
enum wrep_flock_step {
	WREP_STEP_IDLE,
	WREP_STEP_COMMITTING, /* what was written under the previous lock */
	WREP_STEP_ASKING,
	WREP_STEP_CATCHING_UP, /* with the previous holder's commits */
	WREP_STEP_FENCING,     /* against a commit of a holder that has lost the lock */
	WREP_STEP_RESTING, /* one of these two is not done: both are repeated at the next tick */
};

struct wrep_flock {
	struct wrep_flock_claim claim; /* first */
	struct wrep *w;
	const struct wrep_handle *handle; /* or the name of a range lease; NULL: it is gone */
	bool is_lease;
	const struct wrep_handle *via; /* of a range lease: its I/O fails after a loss; or NULL */
	uint64_t number;	       /* 0 for a range lease */
	struct wrep_file *file;	       /* a reference */
	uint64_t id; /* of the file, if its locks can hold across the cluster; else 0 */
	TAILQ_HEAD(, wrep_flock_call) calls;
	enum wrep_flock_step step;
	unsigned fence_rounds; /* of the first call */
	unsigned awaited;      /* actions that are under way, outside the lock */
	int result;	       /* of the last of them, or of the claim */
	bool is_reported;      /* the application was told that it holds the lock */
	bool is_behind; /* it gave a lock back for that reason, and has not caught up since */
	bool is_tainted; /* it is lost, and the writes that were made under it are not discarded yet */
	uint64_t late_version; /* if it is unfenced, the version that a late commit makes; else 0 */
	uint64_t written[WREP_FLOCK_WRITTEN_MAX]; /* ids, or 0 */
	bool wrote_more;
	uint64_t written_ns; /* when its process first wrote any file under it, or 0 */
	struct rlog_sync sync;
	bool is_due;
	TAILQ_ENTRY(wrep_flock) due, link;
	UT_hash_handle hh; /* by handle */
};

struct wrep_flocks {
	struct wrep_flock *by_handle;
	TAILQ_HEAD(, wrep_flock) all, due;
	/* A file that has a commit behind entry `doubt_index` is fenced against the leader's `doubt`, and all lower ones. */
	uint64_t doubt, doubt_index;
	unsigned lease_count; /* of `count` */
	bool is_stopped;
	/* These are read without the lock, too. */
	_Atomic unsigned count;
	_Atomic bool has_due;
};

#define FENCE_ROUNDS_MAX 200 /* at least a tick each */

struct action {
	enum { NOTHING, ANSWER, COMMIT, CATCH_UP, FENCE, DISCARD, FREE } kind;
	struct wrep_op *op; /* ANSWER; may be NULL */
	int result;
	uint64_t written[WREP_FLOCK_WRITTEN_MAX]; /* COMMIT: ids, or 0 */
	bool commits_all;
	uint64_t written_ns;
	uint64_t index; /* FENCE: the file needs a commit behind this entry */
};

/* The id of the file in a key of the cluster. */
static uint64_t id_in(uint64_t file)
{
	return file & ~WREP_FLOCK_RANGES;
}

/* Something has happened to the lock. flock_advance() is to follow. */
static void flock_mark_due(struct wrep_flock *l)
{
	struct wrep_flocks *all = l->w->flocks;

	if (!l->is_due)
		TAILQ_INSERT_TAIL(&all->due, l, due);
	l->is_due = true;
	all->has_due = true;
}

/* The `changed` of struct wrep_flock_claims. */
static void flock_changed(void *ctx, struct wrep_flock_claim *claim, int result)
{
	struct wrep_flock *l = (struct wrep_flock *)claim;

	if (claim->state == WREP_FLOCK_NONE)
		l->result = result;
	l->is_behind |= result == -ENOLCK;
	l->is_tainted |= claim->state == WREP_FLOCK_LOST && l->is_reported;
	flock_mark_due(l);
}

/* It is in no list any more. No lock held. */
static void flock_free(struct wrep_flock *l)
{
	wrep_file_unref(l->file);
	free(l);
}

/* ---- deciding ------------------------------------------------------------------------------------ */

/* Lets the local locks on the file of `l` hold across the cluster, if they can by now. */
static void flock_widen(struct wrep_flock_claims *claims, const struct wrep_flock *l)
{
	const bool is_local = l->claim.is_local && l->claim.state != WREP_FLOCK_NONE;

	if (l->id && rlog_format_needed(l->w->log) >= RLOG_FORMAT_DELEGATIONS)
		wrep_flock_claims_adopt(claims, is_local ? l->claim.file : l->number, l->id,
					rlog_clock_ms());
}

/* A database gets another number when its handles are revoked. Their locks stay, because their holders are not told. */
static bool is_same_file(const struct wrep_flock *a, const struct wrep_flock *b)
{
	const struct wrep_file *f = wrep_file_now(a->file), *g = wrep_file_now(b->file);

	return a->number == b->number ||
	       (f->kind == WREP_DB && g->kind == WREP_DB && f->db->id == g->db->id);
}

/* All locks on a file are decided in one place, also while the file turns into a database or out of one. */
static void choose_scope(struct wrep_flock_claims *claims, struct wrep_flock *l)
{
	const struct wrep_flock *other;

	if (l->is_lease) {
		l->claim.file = l->id | WREP_FLOCK_RANGES;
		return;
	}
	flock_widen(claims, l);
	if (l->claim.state != WREP_FLOCK_NONE)
		return;
	l->claim.is_local = !l->id || rlog_format_needed(l->w->log) < RLOG_FORMAT_DELEGATIONS;
	l->claim.file = l->claim.is_local ? l->number : l->id;
	TAILQ_FOREACH(other, &l->w->flocks->all, link) {
		if (!other->is_lease && is_same_file(l, other) &&
		    other->claim.state != WREP_FLOCK_NONE &&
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
	flock_mark_due(l);
}

static void let_go(struct wrep_flock_claims *claims, struct wrep_flock *l)
{
	l->is_reported = false;
	wrep_flock_claims_release(claims, &l->claim, rlog_clock_ms());
}

static void ask(struct wrep_flock_claims *claims, struct wrep_flock *l,
		const struct wrep_flock_call *call)
{
	assert(call == TAILQ_FIRST(&l->calls) && call->operation != LOCK_UN);
	choose_scope(claims, l);
	l->is_reported = l->is_behind = false;
	l->late_version = l->written_ns = 0;
	l->step = WREP_STEP_ASKING;
	l->claim.is_exclusive = call->operation == LOCK_EX;
	l->claim.is_try = call->is_try;
	l->claim.is_raise = call->raises;
	if (call->tests) /* no LOCK_NB is to be denied because of it */
		l->claim.leaving_until_ms = UINT64_MAX;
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
	} else if (l->is_lease && l->is_reported && call->operation == LOCK_SH) {
		wrep_flock_claims_lower(claims, &l->claim, rlog_clock_ms());
		answer(l, result, a);
	} else if (result || call->operation == LOCK_UN) {
		let_go(claims, l);
		answer(l, is_lost ? -EIO : result, a);
	} else {
		l->fence_rounds = 0;
		ask(claims, l, call);
	}
}

/* Is another range lease on the file about to end? The leader grants a node any number of them, so the programs of one node
 * could pass a lock among themselves for ever. A request that waits for that end comes after those of the other nodes. */
static bool follows_release(const struct wrep_flock *l)
{
	const struct wrep_flock *other;

	TAILQ_FOREACH(other, &l->w->flocks->all, link)
		if (other->is_lease && other->id == l->id && other->step == WREP_STEP_COMMITTING)
			return true;
	return false;
}

static void wake_followers(const struct wrep_flock *l)
{
	struct wrep_flock *other;

	TAILQ_FOREACH(other, &l->w->flocks->all, link)
		if (other->is_lease && other->id == l->id && !TAILQ_EMPTY(&other->calls))
			flock_mark_due(other);
}

static void begin(struct wrep_flock_claims *claims, struct wrep_flock *l, struct action *a)
{
	const struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);
	const bool holds = l->claim.state == WREP_FLOCK_HELD && l->is_reported;

	if (holds && call->operation == (l->claim.is_exclusive ? LOCK_EX : LOCK_SH)) {
		answer(l, 0, a);
	} else if (holds && !l->claim.is_local) {
		*a = (struct action){.kind = COMMIT, .commits_all = l->wrote_more};
		memcpy(a->written, l->written, sizeof a->written);
		memset(l->written, 0, sizeof l->written);
		l->wrote_more = false;
		a->written_ns = l->written_ns;
		l->written_ns = 0;
		l->step = WREP_STEP_COMMITTING;
		l->claim.committing_ms = rlog_clock_ms();
		l->result = 0;
	} else if (!l->is_lease || call->is_try || call->operation == LOCK_UN ||
		   !follows_release(l)) {
		proceed(claims, l, 0, a);
	}
}

/* This node has caught up since the grant, so it has delivered the version on which a late commit is built. */
static void begin_fence(struct wrep_flock *l, struct action *a)
{
	struct wrep_flocks *all = l->w->flocks;
	const uint64_t delivered = l->w->delivery.last, delivering = l->w->delivery.current;

	assert(l->claim.state == WREP_FLOCK_HELD && l->claim.is_exclusive && !l->awaited);
	if (l->claim.doubt > all->doubt) {
		all->doubt_index = delivering > delivered ? delivering : delivered;
		all->doubt = l->claim.doubt;
	}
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
	} else if (call->tests) {
		let_go(claims, l);
		answer(l, 0, a);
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
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): an answered call has left the list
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
		assert(all->count > 0 && l->step == WREP_STEP_IDLE);
		all->count--;
		all->lease_count -= l->is_lease;
		a->kind = FREE;
	} else if (l->step == WREP_STEP_IDLE) {
		begin(claims, l, a);
	} else if (l->step == WREP_STEP_COMMITTING) {
		proceed(claims, l, l->result, a);
		if (l->is_lease)
			wake_followers(l);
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
	assert(l->awaited > 0);
	l->awaited--;
	if (result || l->step == WREP_STEP_CATCHING_UP)
		l->result = result;
	flock_mark_due(l);
	wrep_delegations_leave_flock(w);
}

static void flock_advance(struct wrep *w);

static void end_and_advance(struct wrep_flock *l, int result)
{
	struct wrep *w = l->w;

	note_end(l, result);
	flock_advance(w);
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
static void commit(struct wrep_flock *l, struct wrep_db *db, const struct action *a)
{
	struct commit *c = malloc(sizeof *c);
	int rc = 0;

	if (!c)
		abort(); /* as wrep_work_make() */
	*c = (struct commit){.op.done = committed, .lock = l};
	wrep_delegations_enter_flock(l->w);
	l->awaited++;
	wrep_delegations_leave_flock(l->w);
	wrep_kept_attr_submit(db);
	pthread_mutex_lock(&db->lock);
	c->follows_loss = a->written_ns && db->extra->lost_ns >= a->written_ns;
	if (db->txn.kind == WREP_TXN_PLAIN)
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

static void commit_all(struct wrep_flock *l, const struct action *a)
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
	wrep_delegations_enter_flock(l->w);
	l->late_version = version;
	wrep_delegations_leave_flock(l->w);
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
		wrep_work_is_about(&b->work, id_in(l->claim.file));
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
	wrep_delegations_enter_flock(l->w);
	l->is_tainted = false;
	wrep_delegations_leave_flock(l->w);
	b->lock = l;
	wrep_work_is_about(&b->work, id_in(l->claim.file));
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
		flock_free(l);
}

/* Takes every lock that is due as far as it gets without waiting. No lock held. */
static void flock_advance(struct wrep *w)
{
	struct wrep_flocks *all = w->flocks;

	while (all->has_due) {
		struct wrep_flock_claims *claims = wrep_delegations_enter_flock(w);
		struct wrep_flock *l = all->is_stopped ? NULL : TAILQ_FIRST(&all->due);
		struct action a = {0};

		if (l) {
			TAILQ_REMOVE(&all->due, l, due);
			assert(l->is_due);
			l->is_due = false;
			decide(claims, l, &a);
		} else {
			all->has_due = false;
		}
		wrep_delegations_leave_flock(w);
		act(l, &a);
	}
}

/* ---- start and end ----------------------------------------------------------------------------- */

/* For so long after a close, the kernel's RELEASE may be about to follow. The close may include a commit. */
#define CLOSING_MS 10000

int wrep_flocks_new(struct wrep *w)
{
	struct wrep_flocks *all = calloc(1, sizeof *all);

	if (!all)
		return -ENOMEM;
	TAILQ_INIT(&all->all);
	TAILQ_INIT(&all->due);
	w->flocks = all;
	wrep_delegations_enter_flock(w)->changed = flock_changed;
	wrep_delegations_leave_flock(w);
	return 0;
}

/* Takes the op of some call that has one. */
static struct wrep_op *take_any_op(struct wrep *w)
{
	struct wrep_flock_call *call;
	struct wrep_op *op = NULL;
	struct wrep_flock *l;

	wrep_delegations_enter_flock(w);
	w->flocks->is_stopped = true;
	TAILQ_FOREACH(l, &w->flocks->all, link) {
		TAILQ_FOREACH(call, &l->calls, link) {
			if (!op) {
				op = call->op;
				call->op = NULL;
			}
		}
	}
	wrep_delegations_leave_flock(w);
	return op;
}

void wrep_flocks_stop(struct wrep *w)
{
	struct wrep_op *op;

	while (w->flocks && (op = take_any_op(w)))
		op->done(op, -EIO);
}

void wrep_flocks_clear(struct wrep *w)
{
	struct wrep_flocks *all = w->flocks;
	struct wrep_flock_claims *claims;
	struct wrep_flock_call *call;
	struct wrep_flock *l;

	if (!all)
		return;
	claims = wrep_delegations_enter_flock(w);
	HASH_CLEAR(hh, claims->by_ticket);
	wrep_flock_table_clear(&claims->local);
	wrep_delegations_leave_flock(w);
	HASH_CLEAR(hh, all->by_handle);
	while ((l = TAILQ_FIRST(&all->all))) {
		TAILQ_REMOVE(&all->all, l, link);
		while ((call = TAILQ_FIRST(&l->calls))) {
			TAILQ_REMOVE(&l->calls, call, link);
			free(call);
		}
		flock_free(l);
	}
	all->count = all->lease_count = 0;
}

void wrep_flocks_free(struct wrep *w)
{
	free(w->flocks);
	w->flocks = NULL;
}

static struct wrep_flock *find(const struct wrep *w, const struct wrep_handle *handle)
{
	struct wrep_flock *l;

	HASH_FIND_PTR(w->flocks->by_handle, &handle, l);
	return l;
}

/* ---- a call -------------------------------------------------------------------------------------- */

struct request {
	struct wrep *w;
	uint64_t number;
	struct wrep_file *file;
	int operation;
	struct wrep_op *asked;
	const struct wrep_handle *lease; /* its name; NULL: this is an flock */
};

static const struct wrep_handle *name_of(const struct request *r)
{
	return r->lease ? r->lease : r->asked->handle;
}

/* The id of a replicated regular file, or of an empty one that may become one under any name; with `cluster_locks` also that
 * of a database. Else 0. */
static uint64_t shared_id(struct wrep_file *file)
{
	struct wrep_file *f = wrep_file_now(file);
	bool is_shared;

	if (f->kind != WREP_DB)
		return 0;
	if (f->db->w->config.cluster_locks)
		return f->db->id;
	pthread_mutex_lock(&f->db->lock);
	is_shared = wrep_db_keeps_users(f->db);
	pthread_mutex_unlock(&f->db->lock);
	return is_shared ? f->db->id : 0;
}

static struct wrep_flock *add_lock(const struct request *r)
{
	struct wrep_flocks *all = r->w->flocks;
	struct wrep_flock *l = calloc(1, sizeof *l);

	if (!l)
		return NULL;
	l->handle = name_of(r);
	HASH_ADD_PTR(all->by_handle, handle, l);
	if (!l->hh.tbl) {
		free(l);
		return NULL;
	}
	l->w = r->w;
	if (r->asked->handle && r->asked->handle->closes_unseen)
		l->claim.leaving_until_ms = UINT64_MAX;
	l->is_lease = r->lease;
	l->via = r->lease ? r->asked->handle : NULL;
	l->number = r->number;
	l->file = wrep_file_ref(r->file);
	TAILQ_INIT(&l->calls);
	TAILQ_INSERT_TAIL(&all->all, l, link);
	all->count++;
	all->lease_count += l->is_lease;
	return l;
}

/* Takes `call` if it returns WREP_PENDING. */
static int enqueue(const struct request *r, struct wrep_flock_call *call, uint64_t id)
{
	struct wrep_flock *l = find(r->w, name_of(r));
	const struct wrep_flock_call *first = l ? TAILQ_FIRST(&l->calls) : NULL;
	/* Another thread waits through the same handle, which therefore holds nothing. */
	const bool is_blocked = first && first->op && !first->is_try && l->step == WREP_STEP_ASKING;

	if (r->w->flocks->is_stopped)
		return -EIO;
	if (call->operation == LOCK_UN && (!l || is_blocked))
		return 0;
	if (call->is_try && is_blocked)
		return -EAGAIN;
	if (!l)
		l = add_lock(r);
	if (!l)
		return -ENOMEM;
	if (call->operation != LOCK_UN)
		l->id = id;
	if (call->operation == LOCK_UN && l->is_lease) {
		l->via = NULL;
		l->claim.leaving_until_ms = UINT64_MAX; /* a close does not wait for this */
	}
	TAILQ_INSERT_TAIL(&l->calls, call, link);
	flock_mark_due(l);
	return WREP_PENDING;
}

static pid_t process_of(struct wrep *w, pid_t tid)
{
	return tid ? w->config.host.process_of(w->config.host_ctx, tid) : 0;
}

/* True: `op` was that of a call of `l`, and is no longer. */
static bool withdraw(struct wrep_flock *l, const struct wrep_op *op)
{
	struct wrep_flock_call *call;

	TAILQ_FOREACH(call, &l->calls, link)
		if (call->op == op)
			break;
	if (!call || call->operation == LOCK_UN)
		return false;
	if (call == TAILQ_FIRST(&l->calls) && l->step != WREP_STEP_IDLE) {
		call->op = NULL;
		call->operation = LOCK_UN;
	} else {
		TAILQ_REMOVE(&l->calls, call, link);
		free(call);
	}
	flock_mark_due(l);
	return true;
}

void wrep_flock_withdraw(struct wrep *w, struct wrep_op *op)
{
	bool was_waiting = false;
	struct wrep_flock *l;

	wrep_delegations_enter_flock(w);
	TAILQ_FOREACH(l, &w->flocks->all, link)
		was_waiting = was_waiting || withdraw(l, op);
	wrep_delegations_leave_flock(w);
	flock_advance(w);
	if (was_waiting)
		op->done(op, -EINTR);
}

/* Withdraws one call of `process` that waits for the applier to write file `id` (0: all files). Returns its op, or NULL. */
static struct wrep_op *take_deadlocked(struct wrep *w, uint64_t id, pid_t process)
{
	const struct wrep_flock_call *call;
	struct wrep_flock *l;

	TAILQ_FOREACH(l, &w->flocks->all, link) {
		if (l->claim.is_local || l->is_reported || (id && l->id != id))
			continue;
		TAILQ_FOREACH(call, &l->calls, link) {
			struct wrep_op *op = call->op;

			if (op && !call->is_try && call->process == process && withdraw(l, op))
				return op;
		}
	}
	return NULL;
}

/* The lowest process above `after` that has a call under way, or -1. */
static pid_t next_caller(struct wrep *w, pid_t after)
{
	const struct wrep_flock_call *call;
	struct wrep_flock *l;
	pid_t next = -1;

	wrep_delegations_enter_flock(w);
	TAILQ_FOREACH(l, &w->flocks->all, link)
		TAILQ_FOREACH(call, &l->calls, link)
			if (call->process > after && (next < 0 || call->process < next) &&
			    !l->claim.is_local && !l->is_reported)
				next = call->process;
	wrep_delegations_leave_flock(w);
	return next;
}

/* Does `process` keep the applier out of `db`, or an ancestor, which may be waiting for it? `holder` is only one of those
 * that do, and an OFD lock names none. */
static bool holds_up(struct wrep_db *db, pid_t process, pid_t holder)
{
	static const struct wrep_bytes shared = {WREP_SHARED_FIRST, WREP_SHARED_FIRST},
				       writer = {WREP_SHM_WRITE, WREP_SHM_WRITE};
	const struct wrep_host *host = &db->w->config.host;
	void *ctx = db->w->config.host_ctx;
	struct wrep_file *f;
	uint64_t number;
	bool is_wal;

	if (!process)
		return !holder;
	pthread_mutex_lock(&db->lock);
	is_wal = db->local.wal_mode;
	f = db->files[is_wal ? WREP_SHM : WREP_DB];
	number = f ? host->number_of(ctx, f) : 0;
	pthread_mutex_unlock(&db->lock);
	for (pid_t p = process; p; p = host->parent_of ? host->parent_of(ctx, p) : 0)
		if (p == holder ||
		    (number && host->has_lock(ctx, p, number, is_wal ? &writer : &shared, !is_wal)))
			return true;
	return false;
}

void wrep_flocks_break_deadlock(struct wrep_db *db, pid_t holder)
{
	struct wrep *w = db->w;
	const bool stops_all = atomic_load(&w->transfer.keeping) == WREP_KEEPING_APPLYING;
	struct wrep_op *op = NULL;
	pid_t caller = -1;

	while (!op && (caller = next_caller(w, caller)) >= 0) {
		if (!holds_up(db, caller, holder))
			continue;
		wrep_delegations_enter_flock(w);
		op = take_deadlocked(w, stops_all ? 0 : db->id, caller);
		wrep_delegations_leave_flock(w);
	}
	if (!op)
		return;
	wrep_logf(w, 'W',
		  "refused a lock: it waits for replication, which waits for a transaction of the "
		  "same process or an ancestor; end the transaction, and lock again "
		  "database=%s process=%d",
		  db->name, (int)caller);
	flock_advance(w);
	op->done(op, -EDEADLK);
}

static int submit(const struct request *r)
{
	const bool unlocks = r->operation & LOCK_UN;
	const uint64_t id = unlocks ? 0 : shared_id(r->file);
	struct wrep_flock_call *call;
	struct wrep *w = r->w;
	int rc;

	if (!unlocks && wrep_file_validity(r->file) == WREP_HANDLES_REVOKED)
		return -ESTALE;
	if (r->lease && !unlocks && !id) /* the new file has lost its name: no other node has it */
		return 0;
	call = malloc(sizeof *call);
	if (!call && r->lease)
		abort(); /* as wrep_work_make(): nobody would end the lease */
	if (!call)
		return -ENOMEM;
	*call = (struct wrep_flock_call){.op = r->asked,
					 .operation = r->operation & (LOCK_SH | LOCK_EX | LOCK_UN),
					 .is_try = r->operation & LOCK_NB,
					 .raises = r->operation & WREP_LEASE_RAISES,
					 .tests = r->operation & WREP_LEASE_TESTS,
					 .process = unlocks ? 0 : process_of(w, r->asked->tid)};
	if (!unlocks)
		wrep_wait_watch(w, r->asked, wrep_flock_withdraw);
	wrep_delegations_enter_flock(w);
	rc = enqueue(r, call, id);
	wrep_delegations_leave_flock(w);
	if (rc != WREP_PENDING)
		free(call);
	flock_advance(w);
	return rc;
}

bool wrep_flocks_span_nodes(struct wrep *w)
{
	return rlog_format_needed(w->log) >= RLOG_FORMAT_DELEGATIONS;
}

/* Is it a local file, although a new file of its name would be replicated? `name` gets that. */
static bool is_misplaced(struct wrep_file *f, char name[WREP_PATH_MAX + 1])
{
	return wrep_local_is(f, WREP_LOCAL_ORDINARY) && wrep_local_name(f, name) &&
	       wrep_undecided_name_is_replicated(f->w, name);
}

int wrep_flock_share_file(struct wrep_file *file, struct wrep_op *op)
{
	struct wrep_file *f = wrep_file_now(file);
	char name[WREP_PATH_MAX + 1];
	int rc;

	if (f->kind != WREP_LOCAL || !wrep_flocks_span_nodes(f->w))
		return 0;
	if (wrep_undecided_is_replicated(f)) {
		/* The file is new, and only this node knows it. It is created on all nodes first. */
		rc = wrep_become(f, O_RDWR, op);
		if (rc != WREP_AGAIN)
			wrep_local_refused(f);
		return rc;
	}
	if (!f->w->config.cluster_locks || !is_misplaced(f, name) || wrep_file_now(f) != f)
		return 0;
	if (wrep_local_tell_once(f))
		wrep_logf(
			f->w, 'W',
			"refused a lock that would hold on this node only: the file is local, from "
			"a mount with other options; remove it, or replace it with a copy name=%s",
			name);
	return -ENOLCK;
}

int wrep_flock(struct wrep *w, uint64_t number, struct wrep_file *file, int operation,
	       struct wrep_op *op)
{
	const int rc = operation & LOCK_UN ? 0 : wrep_flock_share_file(file, op);

	return rc ? rc : submit(&(struct request){w, number, file, operation, op, NULL});
}

int wrep_range_lease(struct wrep *w, const struct wrep_handle *name, struct wrep_file *file,
		     int operation, struct wrep_op *op)
{
	return submit(&(struct request){w, 0, file, operation, op, name});
}

bool wrep_file_is_local_lock(struct wrep_file *file)
{
	char name[WREP_PATH_MAX + 1];

	return wrep_local_is(wrep_file_now(file), WREP_LOCAL_ORDINARY) &&
	       wrep_local_name(file, name) && wrep_name_is_for_local_lock(file->w, name);
}

bool wrep_lease_is_needed(struct wrep_file *file, const struct wrep_bytes *bytes)
{
	const bool is_sqlites = bytes->first >= WREP_PENDING_BYTE &&
				bytes->last < WREP_SHARED_FIRST + WREP_SHARED_BYTES;
	char name[WREP_PATH_MAX + 1];
	bool is_shared;

	if (is_sqlites)
		is_shared = wrep_file_is_regular(file);
	else if (wrep_file_now(file)->kind == WREP_LOCAL &&
		 (wrep_undecided_is_replicated(file) || is_misplaced(file, name)))
		is_shared = true;
	else /* it may have been replicated just now */
		is_shared = wrep_file_now(file)->kind == WREP_DB;
	return is_shared && wrep_flocks_span_nodes(file->db ? file->db->w : file->w);
}

/* ---- the end of a handle -------------------------------------------------------------------------- */

void wrep_flock_closing(struct wrep *w, const struct wrep_handle *handle)
{
	struct wrep_flock *l;

	if (!w->flocks->count)
		return;
	wrep_delegations_enter_flock(w);
	l = find(w, handle);
	if (l)
		l->claim.leaving_until_ms = rlog_clock_ms() + CLOSING_MS;
	if (w->flocks->lease_count)
		TAILQ_FOREACH(l, &w->flocks->all, link)
			if (l->via == handle)
				l->claim.leaving_until_ms = rlog_clock_ms() + CLOSING_MS;
	wrep_delegations_leave_flock(w);
}

void wrep_flock_release(struct wrep *w, const struct wrep_handle *handle)
{
	struct wrep_flock_call *call;
	struct wrep_flock *l;

	if (!w->flocks->count)
		return;
	wrep_delegations_enter_flock(w);
	if (w->flocks->lease_count) /* the memory may serve another handle */
		TAILQ_FOREACH(l, &w->flocks->all, link)
			if (l->via == handle)
				l->via = NULL;
	l = find(w, handle);
	if (l) {
		call = calloc(1, sizeof *call);
		if (!call)
			abort(); /* as wrep_work_make() */
		call->operation = LOCK_UN;
		TAILQ_INSERT_TAIL(&l->calls, call, link);
		HASH_DELETE(hh, w->flocks->by_handle, l);
		l->handle = NULL;
		l->claim.leaving_until_ms = UINT64_MAX;
		flock_mark_due(l);
	}
	wrep_delegations_leave_flock(w);
	flock_advance(w);
}

/* ---- time ---------------------------------------------------------------------------------------- */

void wrep_flocks_settle(struct wrep *w)
{
	flock_advance(w);
}

/* A lock that holds within this node may have to hold across the cluster by now. */
static void review(struct wrep_flock_claims *claims, struct wrep_flock *l)
{
	if (l->step == WREP_STEP_RESTING) {
		l->step = WREP_STEP_ASKING;
		flock_mark_due(l);
	}
	if (!l->claim.is_local || l->claim.state == WREP_FLOCK_NONE)
		return;
	if (!l->id && l->file->kind == WREP_LOCAL && wrep_file_now(l->file)->db)
		l->id = wrep_file_now(l->file)->db->id;
	flock_widen(claims, l);
}

void wrep_flocks_tick(struct wrep *w)
{
	struct wrep_flock_claims *claims;
	struct wrep_flock *l;

	if (!w->flocks->count)
		return;
	claims = wrep_delegations_enter_flock(w);
	wrep_flock_claims_tick(claims, rlog_clock_ms());
	TAILQ_FOREACH(l, &w->flocks->all, link)
		review(claims, l);
	wrep_delegations_leave_flock(w);
	flock_advance(w);
}

/* ---- I/O under a lock ----------------------------------------------------------------------------- */

static bool is_lost(const struct wrep_flock_claims *claims, const struct wrep_flock *l)
{
	return l && l->is_reported && wrep_flock_claim_is_lost(claims, &l->claim, rlog_clock_ms());
}

bool wrep_flock_is_lost(struct wrep *w, const struct wrep_handle *handle)
{
	const struct wrep_flock_claims *claims;
	const struct wrep_flock *l;
	bool lost;

	if (!w->flocks->count)
		return false;
	claims = wrep_delegations_enter_flock(w);
	lost = is_lost(claims, find(w, handle));
	if (w->flocks->lease_count && handle)
		TAILQ_FOREACH(l, &w->flocks->all, link)
			lost |= l->via == handle && is_lost(claims, l);
	wrep_delegations_leave_flock(w);
	return lost;
}

/* A program that guards a directory with a lock never writes the locked file, so it would not notice the loss. */
static bool bars_process(const struct wrep_flock_claims *claims, const struct wrep_flock *l)
{
	return l->w->config.cluster_locks && l->claim.is_exclusive && TAILQ_EMPTY(&l->calls) &&
	       is_lost(claims, l);
}

/* Any process, if that is 0. */
static bool is_barred(struct wrep *w, pid_t process)
{
	const struct wrep_flock_claims *claims = wrep_delegations_enter_flock(w);
	const struct wrep_flock *l;
	bool is = false;

	TAILQ_FOREACH(l, &w->flocks->all, link)
		is |= (!process || l->claim.process == (uint32_t)process) &&
		      bars_process(claims, l);
	wrep_delegations_leave_flock(w);
	return is;
}

bool wrep_flock_bars_name(struct wrep *w, pid_t tid, const char *path)
{
	enum wrep_kind kind;

	if (!w->config.cluster_locks || !tid || !w->flocks->count || !is_barred(w, 0))
		return false;
	kind = wrep_name_resolve(w, path, NULL);
	return (kind == WREP_DB || kind == WREP_LOCAL) && is_barred(w, process_of(w, tid));
}

static void note_written(struct wrep_flock *l, uint64_t id)
{
	for (unsigned i = 0; i < WREP_FLOCK_WRITTEN_MAX; i++) {
		if (!l->written[i] || l->written[i] == id) {
			l->written[i] = id;
			return;
		}
	}
	l->wrote_more = true;
}

static bool is_unfenced(const struct wrep_flock *l, const struct wrep_db *db)
{
	return l->late_version && l->is_reported && l->claim.is_exclusive &&
	       id_in(l->claim.file) == db->id;
}

bool wrep_flocks_admit_write(struct wrep_db *db, const struct wrep_op *op)
{
	const struct wrep_flock_claims *claims;
	struct wrep *w = db->w;
	struct wrep_flock *l;
	bool admits = true, is_overtaken = false;
	pid_t process;

	if (!w->flocks->count)
		return true;
	if (wrep_flock_is_lost(w, op->handle))
		return false;
	process = db->txn.tid == op->tid ? db->txn.process : process_of(w, op->tid);
	claims = wrep_delegations_enter_flock(w);
	TAILQ_FOREACH(l, &w->flocks->all, link) {
		is_overtaken |= is_unfenced(l, db) && db->state.version >= l->late_version;
		if (!l->is_reported || l->claim.is_local || l->claim.process != (uint32_t)process)
			continue;
		if (!l->written_ns)
			l->written_ns = rlog_clock_ns();
		if (id_in(l->claim.file) != db->id)
			note_written(l, db->id);
		admits &= !process || !bars_process(claims, l);
	}
	wrep_delegations_leave_flock(w);
	if (is_overtaken)
		wrep_logf(w, 'W',
			  "write refused: the file has changed under an exclusive lock, perhaps by "
			  "its previous holder; unlock it, and lock it again name=%s",
			  db->name);
	return admits && !is_overtaken;
}

bool wrep_flocks_admit_commit(struct wrep_db *db)
{
	const struct wrep_flock_claims *claims;
	struct wrep_flock *l;
	struct wrep *w = db->w;
	bool admits = true;

	if (!w->flocks->count)
		return true;
	claims = wrep_delegations_enter_flock(w);
	TAILQ_FOREACH(l, &w->flocks->all, link) {
		if (is_unfenced(l, db) && db->state.version < l->late_version)
			l->late_version = 0; /* the log takes this commit or the late one */
		if (!l->claim.is_local && id_in(l->claim.file) == db->id && l->claim.is_exclusive &&
		    (l->claim.state == WREP_FLOCK_LOST ? l->is_tainted : is_lost(claims, l)))
			admits = false;
	}
	wrep_delegations_leave_flock(w);
	return admits;
}

bool wrep_flock_is_exclusive(struct wrep *w, uint64_t number, pid_t tid)
{
	const struct wrep_flock *l;
	bool is_exclusive = false;
	pid_t process;

	if (!w->flocks->count)
		return false;
	process = process_of(w, tid);
	wrep_delegations_enter_flock(w);
	TAILQ_FOREACH(l, &w->flocks->all, link)
		is_exclusive |= l->number == number && l->is_reported && l->claim.is_exclusive &&
				l->claim.process == (uint32_t)process;
	wrep_delegations_leave_flock(w);
	return is_exclusive;
}

/* ---- status -------------------------------------------------------------------------------------- */

struct listing {
	struct item {
		struct wrep_flock_status status;
		struct wrep_file *file; /* a reference; NULL: `id` names it */
		uint64_t id;
	} * items;
	size_t count, room;
	uint64_t own_node;
	int error;
};

static struct item *add_item(struct listing *list)
{
	if (!list->error)
		list->error = wrep_array_reserve(&list->items, &list->room, list->count + 1,
						 sizeof *list->items);
	return list->error ? NULL : &list->items[list->count++];
}

static void list_row(void *arg, const struct wrep_flock_row *row)
{
	struct listing *list = arg;
	struct item *item = row->key.node == list->own_node ? NULL : add_item(list);

	if (item)
		*item = (struct item){{.node = row->key.node,
				       .process = (pid_t)row->process,
				       .state = row->standing == WREP_FLOCK_HOLDS ? "held"
										  : "waiting",
				       .is_exclusive = row->is_exclusive,
				       .is_lease = row->key.file & WREP_FLOCK_RANGES},
				      .id = id_in(row->key.file)};
}

static void list_own(struct listing *list, const struct wrep_flock *l, bool lost)
{
	struct item *item = l->claim.state == WREP_FLOCK_NONE ? NULL : add_item(list);
	const char *state = l->is_reported ? "held" : "waiting";

	if (item)
		*item = (struct item){{.node = list->own_node,
				       .process = (pid_t)l->claim.process,
				       .state = lost ? "lost" : state,
				       .is_exclusive = l->claim.is_exclusive,
				       .is_lease = l->is_lease,
				       .is_local = l->claim.is_local},
				      .file = wrep_file_ref(l->file)};
}

int wrep_flocks_list(struct wrep *w, void (*each)(void *arg, const struct wrep_flock_status *lock),
		     void *arg)
{
	const struct wrep_flock_claims *claims = wrep_delegations_enter_flock(w);
	struct listing list = {.own_node = w->node_id};
	const struct wrep_flock *l;

	TAILQ_FOREACH(l, &w->flocks->all, link)
		list_own(&list, l, is_lost(claims, l));
	wrep_flock_table_each(wrep_delegations_flock_table(w), list_row, &list);
	wrep_delegations_leave_flock(w);
	for (struct item *item = list.items; item < list.items + list.count; item++) {
		struct wrep_db *db = item->id ? wrep_db_by_id(w, item->id) : NULL;

		if (db || item->file)
			item->status.name = db ? db->name : wrep_file_name(item->file);
		each(arg, &item->status);
		wrep_db_unref(db);
		wrep_file_unref(item->file);
	}
	free(list.items);
	return list.error;
}
