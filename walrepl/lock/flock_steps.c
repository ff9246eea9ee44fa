/* The steps of an flock or a range lease. The calls of one handle take their turns:
 *
 *	IDLE --> COMMITTING --> ASKING --> CATCHING_UP --> FENCING --> answered
 *
 * LOCK_UN is answered after COMMITTING. A lock that holds within this node only asks.
 *
 * A holder that has lost its lease, has restarted or has unlocked with an error may still have a commit on the way to the log.
 * So where the leader has such a doubt, the next exclusive holder first commits the file unchanged. The late commit then names an
 * old version, and every node refuses it.
 * A node that cannot commit gets the lock *unfenced*: if another commit then comes before its first, it must not write.
 *
 * A node that does not catch up in time gives the lock back (lock/protocol.h). A call with LOCK_NB then fails with
 * ENOLCK. Any other call catches up without the lock, and asks again.
 *
 * A holder whose lease has ended regains its lock if nobody else has had it, and none of its writes was discarded:
 *
 *	NONE --> SUSPENDED <--> AUDITED --> NONE
 *	             '--> FINAL <--'
 */
#include <assert.h>
#include "lock/flock.h"

#define FENCE_ROUNDS_MAX 200 /* at least a tick each */

void wrep_flock_mark_due(struct wrep_flocks *all, struct wrep_flock *l)
{
	if (!l->is_due)
		TAILQ_INSERT_TAIL(&all->due, l, due);
	l->is_due = true;
	all->has_due = true;
}

static void answer(struct wrep_flocks *all, struct wrep_flock *l, int result,
		   struct wrep_flock_action *a) REQUIRES(*all->lock)
{
	struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);

	*a = (struct wrep_flock_action){.kind = ANSWER, .op = call->op, .result = result};
	TAILQ_REMOVE(&l->calls, call, link);
	free(call);
	l->step = WREP_STEP_IDLE;
	wrep_flock_mark_due(all, l);
}

static void let_go(struct wrep_flocks *all, struct wrep_flock *l) REQUIRES(*all->lock)
{
	l->is_reported = false;
	l->loss = WREP_LOSS_NONE;
	l->has_lost_writes = false;
	wrep_written_clear(&l->written);
	wrep_flock_claims_release(&all->claims, &l->claim, rlog_clock_ms());
}

static void ask(struct wrep_flocks *all, struct wrep_flock *l, const struct wrep_flock_call *call)
	REQUIRES(*all->lock)
{
	assert(call == TAILQ_FIRST(&l->calls) && call->operation != LOCK_UN);
	wrep_flock_choose_scope(all, l);
	l->is_reported = l->is_behind = l->is_overtaken = false;
	l->late_version = l->written_ns = 0;
	l->step = WREP_STEP_ASKING;
	l->claim.is_exclusive = call->operation == LOCK_EX;
	l->claim.is_try = call->is_try;
	l->claim.is_raise = call->raises;
	if (call->tests) /* no LOCK_NB is to be denied because of it */
		l->claim.leaving_until_ms = UINT64_MAX;
	l->claim.process = (uint32_t)call->process;
	wrep_flock_claims_ask(&all->claims, &l->claim, rlog_clock_ms());
}

/* Carries out the first call, once the writes under any previous lock are committed with the outcome `result`. */
static void proceed(struct wrep_flocks *all, struct wrep_flock *l, int result,
		    struct wrep_flock_action *a) REQUIRES(*all->lock)
{
	const struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);
	const bool is_lost = l->claim.state == WREP_FLOCK_LOST && l->is_reported;

	l->claim.has_failed_commit |= result && l->is_reported;
	if (is_lost && call->operation != LOCK_UN) {
		answer(all, l, -EIO, a);
	} else if (l->is_lease && l->is_reported && call->operation == LOCK_SH) {
		l->is_overtaken = false;
		wrep_flock_claims_lower(&all->claims, &l->claim, rlog_clock_ms());
		answer(all, l, result, a);
	} else if (result || call->operation == LOCK_UN) {
		let_go(all, l);
		answer(all, l, is_lost ? -EIO : result, a);
	} else {
		l->fence_rounds = 0;
		ask(all, l, call);
	}
}

/* Is another range lease on the file about to end? The leader grants a node any number of them, so the programs of one node
 * could pass a lock among themselves for ever. A request that waits for that end comes after those of the other nodes. */
static bool follows_release(struct wrep_flocks *all, const struct wrep_flock *l)
	REQUIRES(*all->lock)
{
	WREP_EACH_FLOCK(other, all)
		if (other->is_lease && other->id == l->id && other->step == WREP_STEP_COMMITTING)
			return true;
	return false;
}

static void wake_followers(struct wrep_flocks *all, const struct wrep_flock *l) REQUIRES(*all->lock)
{
	WREP_EACH_FLOCK(other, all)
		if (other->is_lease && other->id == l->id && !TAILQ_EMPTY(&other->calls))
			wrep_flock_mark_due(all, other);
}

static void begin(struct wrep_flocks *all, struct wrep_flock *l, struct wrep_flock_action *a)
	REQUIRES(*all->lock)
{
	const struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);
	const bool holds = l->claim.state == WREP_FLOCK_HELD && l->is_reported;

	if (holds && call->operation == (l->claim.is_exclusive ? LOCK_EX : LOCK_SH)) {
		answer(all, l, 0, a);
	} else if (holds && !l->claim.is_local) {
		*a = (struct wrep_flock_action){.kind = COMMIT,
						.written = TAKE_POINTER(l->written),
						.written_ns = l->written_ns};
		l->written_ns = 0;
		l->step = WREP_STEP_COMMITTING;
		l->claim.committing_ms = rlog_clock_ms();
		l->result = l->has_lost_writes ? -EIO : 0;
		l->has_lost_writes = false;
	} else if (!l->is_lease || call->is_try || call->operation == LOCK_UN ||
		   !follows_release(all, l)) {
		proceed(all, l, 0, a);
	}
}

/* Begins the commit of the unchanged file that makes a previous holder's unfinished commit fail. This node has caught up
 * since the grant, so it has delivered the version on which that commit is built. */
static void begin_fence(struct wrep_flocks *all, struct wrep_flock *l, struct wrep_flock_action *a)
	REQUIRES(*all->lock)
{
	const uint64_t delivered = l->w->delivery.last, delivering = l->w->delivery.current;

	assert(l->claim.state == WREP_FLOCK_HELD && l->claim.is_exclusive && !l->awaited);
	if (l->claim.doubt > all->doubt) {
		all->doubt_index = delivering > delivered ? delivering : delivered;
		all->doubt = l->claim.doubt;
	}
	*a = (struct wrep_flock_action){.kind = FENCE, .index = all->doubt_index};
	l->step = WREP_STEP_FENCING;
	l->fence_rounds++;
}

/* Begins to catch up, or rests after an attempt that has failed. */
static void go_on_catching_up(struct wrep_flock *l, struct wrep_flock_action *a)
{
	if (l->step != WREP_STEP_ASKING) {
		l->step = WREP_STEP_RESTING;
		return;
	}
	a->kind = CATCH_UP;
	a->index = l->claim.read_index;
	l->step = WREP_STEP_CATCHING_UP;
	if (l->claim.state == WREP_FLOCK_HELD && !l->claim.catching_up_ms)
		l->claim.catching_up_ms = rlog_clock_ms();
}

/* Takes the next step of a call that is ASKING, or that has been CATCHING_UP or FENCING with the outcome l->result. */
static void conclude(struct wrep_flocks *all, struct wrep_flock *l, struct wrep_flock_action *a)
	REQUIRES(*all->lock)
{
	const struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);
	const bool has_caught_up = l->step == WREP_STEP_CATCHING_UP || l->step == WREP_STEP_FENCING;

	if (call->operation == LOCK_UN) { /* it was interrupted */
		proceed(all, l, 0, a);
	} else if (l->is_behind && l->step == WREP_STEP_CATCHING_UP && !l->result) {
		ask(all, l, call);
	} else if (l->is_behind) {
		go_on_catching_up(l, a);
	} else if (l->claim.state == WREP_FLOCK_NONE) {
		answer(all, l, l->result, a);
	} else if (l->claim.state == WREP_FLOCK_LOST) {
		let_go(all, l);
		ask(all, l, call);
	} else if (l->claim.state != WREP_FLOCK_HELD || l->step == WREP_STEP_RESTING) {
		return;
	} else if (call->tests) {
		let_go(all, l);
		answer(all, l, 0, a);
	} else if (l->step == WREP_STEP_CATCHING_UP && !l->result && l->claim.doubt &&
		   l->claim.is_exclusive) {
		begin_fence(all, l, a);
	} else if (l->claim.is_local || (has_caught_up && !l->result)) {
		l->is_reported = true;
		l->reported_ns = rlog_clock_ns();
		l->claim.catching_up_ms = 0;
		answer(all, l, 0, a);
	} else if (l->fence_rounds >= FENCE_ROUNDS_MAX) {
		proceed(all, l, -EIO, a);
	} else {
		go_on_catching_up(l, a);
	}
}

/* Answers a LOCK_NB or LOCK_UN call while the lock is behind, because its action may never end. True: it has answered. */
static bool answer_while_behind(struct wrep_flocks *all, struct wrep_flock *l,
				struct wrep_flock_action *a) REQUIRES(*all->lock)
{
	const struct wrep_flock_call *call = TAILQ_FIRST(&l->calls);

	if (!l->awaited && l->step == WREP_STEP_IDLE)
		l->is_behind = false;
	// NOLINTNEXTLINE(clang-analyzer-unix.Malloc): an answered call has left the list
	if (!l->is_behind || !call || (!call->is_try && call->operation != LOCK_UN))
		return false;
	answer(all, l, call->operation == LOCK_UN ? 0 : -ENOLCK, a);
	return true;
}

static void begin_audit(struct wrep_flock *l, struct wrep_flock_action *a)
{
	*a = (struct wrep_flock_action){.kind = AUDIT,
					.written = TAKE_POINTER(l->written),
					.written_ns = l->loss ? l->reported_ns : 0};
}

/* Takes a step to regain a lost lock, or makes the loss final if a call is queued (calls wait in wrep_flock_await()). */
static void regain(struct wrep_flocks *all, struct wrep_flock *l, struct wrep_flock_action *a)
	REQUIRES(*all->lock)
{
	if (!l->claim.held.serial || l->has_lost_writes || !TAILQ_EMPTY(&l->calls)) {
		wrep_flock_claims_forfeit(&all->claims, &l->claim, rlog_clock_ms());
		l->loss = WREP_LOSS_FINAL;
		a->kind = LOG_LOSS;
	} else if (l->loss == WREP_LOSS_AUDITED) {
		l->loss = WREP_LOSS_NONE;
		a->kind = LOG_RETURN;
	} else if (l->claim.state == WREP_FLOCK_HELD && !l->is_undecided) {
		l->loss = WREP_LOSS_AUDITED;
		begin_audit(l, a);
	} else if (l->claim.state == WREP_FLOCK_LOST) {
		wrep_flock_claims_reclaim(&all->claims, &l->claim, rlog_clock_ms());
	}
}

void wrep_flock_decide(struct wrep_flocks *all, struct wrep_flock *l, struct wrep_flock_action *a)
{
	if (answer_while_behind(all, l, a) || l->awaited)
		return;
	if (l->claim.state == WREP_FLOCK_HELD &&
	    wrep_flock_claim_is_lost(&all->claims, &l->claim, rlog_clock_ms()))
		wrep_flock_claims_tick(&all->claims, rlog_clock_ms());
	if (l->is_tainted) {
		a->kind = DISCARD;
	} else if (l->loss && l->loss != WREP_LOSS_FINAL) {
		regain(all, l, a);
	} else if (TAILQ_EMPTY(&l->calls) && wrep_flock_needs_audit(l)) {
		begin_audit(l, a);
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
		begin(all, l, a);
	} else if (l->step == WREP_STEP_COMMITTING) {
		proceed(all, l, l->result, a);
		if (l->is_lease)
			wake_followers(all, l);
	} else {
		conclude(all, l, a);
	}
	l->awaited += a->kind != NOTHING && a->kind != ANSWER && a->kind != FREE;
}
