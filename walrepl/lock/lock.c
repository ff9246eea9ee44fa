/* See lock.h. */
#include "delegation/delegation.h"
#include "lock/bars.h"
#include "lock/fcntl_state.h"
#include "lock/flock.h"
#include "rest.h"

/* The `changed` of struct wrep_flock_claims, whose callers hold the lock. */
static void flock_changed(void *ctx, struct wrep_flock_claim *claim, int result) UNCHECKED
{
	struct wrep_flock *l = (struct wrep_flock *)claim;

	if (!l->file) /* see carried.c */
		return;
	if (claim->state == WREP_FLOCK_NONE)
		l->result = result;
	l->is_behind |= result == -ENOLCK;
	if (claim->state == WREP_FLOCK_LOST && l->is_reported) {
		if (!l->loss) {
			l->is_tainted = true;
			l->suspended_ms = rlog_clock_ms();
		}
		l->loss = WREP_LOSS_SUSPENDED;
	}
	wrep_flock_mark_due(ctx, l);
}

static bool claims_exist(const struct wrep_flock_claims *claims)
{
	const struct wrep_flocks *all = claims->ctx;

	return claims->by_ticket || rlog_clock_ms() < all->watched_until_ms;
}

static struct wrep_flock_log describe_log(void *ctx)
{
	struct wrep *w = ctx;

	return (struct wrep_flock_log){.read_index = rlog_is_synced(w->log) ? w->delivery.last : 0,
				       .members_index = rlog_members_index(w->log)};
}

/* No other thread knows them yet. */
static void init_flocks(struct wrep *w, struct wrep_flocks *all) UNCHECKED
{
	const struct wrep_flock_hooks hooks = {.claims = &all->claims,
					       .claims_exist = claims_exist,
					       .claims_report = wrep_flock_claims_report,
					       .claims_receive = wrep_flock_claims_receive,
					       .leader = &all->leader,
					       .leader_reset = wrep_flock_leader_reset,
					       .leader_receive = wrep_flock_leader_receive,
					       .leader_tick = wrep_flock_leader_tick};
	const struct wrep_channel channel = wrep_delegations_carry(w, &hooks);
	const unsigned lease_ms = wrep_flock_lease_ms(wrep_delegation_session_ms(w));

	all->lock = channel.lock;
	all->lease_ms = lease_ms;
	all->claims = (struct wrep_flock_claims){.session = channel.session,
						 .history = &all->history,
						 .lease_ms = lease_ms,
						 .is_sole_writer = !w->config.follow_writer,
						 .ticket = w->origin >> 1U,
						 .changed = flock_changed,
						 .ctx = all};
	all->leader.sessions = channel.sessions;
	all->leader.history = &all->history;
	all->leader.log = describe_log;
	all->leader.ctx = w;
	all->leader.lease_ms = lease_ms;
	TAILQ_INIT(&all->all);
	TAILQ_INIT(&all->due);
}

int wrep_locks_new(struct wrep *w)
{
	struct {
		struct wrep_locks locks; /* first: the block is freed through it */
		struct wrep_leases leases;
		struct wrep_flocks flocks;
	} *block = calloc(1, sizeof *block);

	if (!block)
		return -ENOMEM;
	w->locks = &block->locks;
	w->leases = &block->leases;
	w->flocks = &block->flocks;
	pthread_mutex_init(&w->locks->lock, NULL);
	pthread_mutex_init(&w->leases->lock, NULL);
	init_flocks(w, w->flocks);
	return wrep_bars_new(w);
}

void wrep_locks_tick(struct wrep *w)
{
	wrep_bars_tick(w);
	if (!w->flocks->count)
		return;
	rlog_stay_awake(w->log, RLOG_REST_MAX_MS);
	pthread_mutex_lock(w->flocks->lock);
	wrep_flock_claims_tick(&w->flocks->claims, rlog_clock_ms());
	WREP_EACH_FLOCK(l, w->flocks) {
		if (l->step == WREP_STEP_RESTING) {
			l->step = WREP_STEP_ASKING;
			wrep_flock_mark_due(w->flocks, l);
		}
		l->is_undecided = false;
		if (l->loss == WREP_LOSS_SUSPENDED || wrep_flock_needs_audit(l))
			wrep_flock_mark_due(w->flocks, l);
		wrep_flock_review_scope(w->flocks, l);
	}
	pthread_mutex_unlock(w->flocks->lock);
	wrep_locks_advance(w);
}

/* Takes the op of some call that has one. */
static struct wrep_op *take_any_op(struct wrep *w)
{
	struct wrep_flock_call *call;
	struct wrep_op *op = NULL;

	LOCK_SCOPE(*w->flocks->lock);
	w->flocks->is_stopped = true;
	WREP_EACH_FLOCK(l, w->flocks) {
		TAILQ_FOREACH(call, &l->calls, link) {
			if (!op) {
				op = call->op;
				call->op = NULL;
			}
		}
	}
	return op;
}

void wrep_locks_stop(struct wrep *w)
{
	struct wrep_op *op;

	while (w->flocks && (op = take_any_op(w)))
		op->done(op, -EIO);
}

/* No other thread uses the lists any more. */
void wrep_locks_clear(struct wrep *w) UNCHECKED
{
	struct wrep_flocks *all = w->flocks;
	struct wrep_flock_call *call;
	struct wrep_flock *l;

	if (!all)
		return;
	pthread_mutex_lock(w->flocks->lock);
	HASH_CLEAR(hh, all->claims.by_ticket);
	wrep_flock_table_clear(&all->claims.local);
	pthread_mutex_unlock(w->flocks->lock);
	HASH_CLEAR(hh, all->by_handle);
	while ((l = TAILQ_FIRST(&all->all))) {
		TAILQ_REMOVE(&all->all, l, link);
		while ((call = TAILQ_FIRST(&l->calls))) {
			TAILQ_REMOVE(&l->calls, call, link);
			free(call);
		}
		wrep_flock_free(l);
	}
	all->count = all->lease_count = 0;
	wrep_leases_clear(w);
}

/* No other thread knows them any more. */
void wrep_locks_free(struct wrep *w) UNCHECKED
{
	if (!w->locks)
		return;
	wrep_flock_leader_reset(&w->flocks->leader, 0);
	wrep_lock_table_clear(&w->locks->table);
	wrep_bars_free(w);
	pthread_mutex_destroy(&w->locks->lock);
	free(w->locks);
}
