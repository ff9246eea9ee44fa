/* The queue of waiting requests, and its thread. include/requests.h has the rules, and explains why no wake-up is lost.
 *
 *	           wrep_wait_watch()
 *	ACTIVE ──────────────────────→ WATCHED
 *	 ↑  │  ←──────────────────────
 *	 │  │    wrep_request_waits()
 *	 │  ↓
 *	PARKED     by wrep_request_waits(), until a round finds an outcome
 */
#include "txn/waits.h"

#include <assert.h>
#include <errno.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include "base/io.h"
#include "base/phase.h"
#include "base/wrep.h"
#include "db/table.h"
#include "fresh/stale.h"
#include "guarded.h"
#include "scope.h"
#include "strict_reads.h"

#define CLOSE_MS 1000 /* how long a request waits for others to close the database */
#define ASK_MS 50     /* how often a request asks for a delegation */
#define WATCH_MS 20   /* how often the caller of a pending op is checked for signals */
#define GIVEN_UP_COUNT 32
#define GIVEN_UP_MS 1000
#define NEVER UINT64_MAX

TAILQ_HEAD(requests, wrep_request);

struct given_up {
	pid_t tid;
	enum wrep_until until;
	uint64_t at_ms;
};

struct wrep_waits {
	struct wrep *w;
	pthread_t thread;
	_Atomic unsigned parked_count;
	_Atomic uint64_t grants;
	_Atomic uint64_t given_up_ms; /* the latest; 0: never */
	pthread_mutex_t lock;	      /* a leaf */
	pthread_cond_t wake;
	struct requests list GUARDED_BY(lock); /* parked and watched, oldest first */
	struct wrep_request *examined
		GUARDED_BY(lock);	    /* only the thread may take it off the list */
	bool is_due GUARDED_BY(lock);	    /* a round is wanted now */
	uint64_t round_ms GUARDED_BY(lock); /* or else at this time */
	enum { RUNNING, STOPPING, STOPPED } life GUARDED_BY(lock);
	struct given_up given_up[GIVEN_UP_COUNT] GUARDED_BY(lock); /* a ring */
	unsigned given_up_count GUARDED_BY(lock);
	uint64_t progress GUARDED_BY(lock);    /* wrep_progress() ... */
	uint64_t progress_ms GUARDED_BY(lock); /* ... and when it was last seen to change */
};

/* One pass over the list. */
struct round {
	struct wrep *w;
	uint64_t now_ms;
	bool has_asked; /* the host, which happens once in a round ... */
	bool is_denied; /* ... and the right to write will not come soon */
};

static unsigned commit_timeout_ms(const struct wrep *w)
{
	return w->config.log.commit_timeout_ms ? w->config.log.commit_timeout_ms
					       : RLOG_COMMIT_TIMEOUT_MS;
}

/* ---- threads that have waited in vain --------------------------------------------------------------- */

/* Records that the request's thread has given up this wait. Its next request belongs to the same call of the program,
 * and must not wait as long again: SQLite opens again, read-only; a program closes the file that it could not write. */
static void give_up(struct wrep_waits *all, const struct wrep_request *r, enum wrep_until until)
{
	const uint64_t now_ms = wrep_now_ms();

	if (!r->tid) /* of a pid namespace that the daemon does not see: it may be anybody */
		return;
	pthread_mutex_lock(&all->lock);
	all->given_up[all->given_up_count++ % GIVEN_UP_COUNT] =
		(struct given_up){r->tid, until, now_ms};
	all->given_up_ms = now_ms;
	pthread_mutex_unlock(&all->lock);
}

/* Has the request's thread given that wait up within the last second, and not before `since_ms`? */
static bool gave_up(struct wrep_waits *all, const struct wrep_request *r, enum wrep_until until,
		    uint64_t since_ms)
{
	const uint64_t last_ms = all->given_up_ms, now_ms = last_ms ? wrep_now_ms() : 0;
	bool has = false;

	if (!last_ms || now_ms >= last_ms + GIVEN_UP_MS)
		return false;
	pthread_mutex_lock(&all->lock);
	for (const struct given_up *g = all->given_up; g < all->given_up + GIVEN_UP_COUNT; g++)
		has |= g->tid == r->tid && g->until == until && g->at_ms >= since_ms &&
		       now_ms < g->at_ms + GIVEN_UP_MS;
	pthread_mutex_unlock(&all->lock);
	return has;
}

/* ---- conditions of a database ----------------------------------------------------------------------- */

/* Notes the condition of the attempt. NULL: the op belongs to no request. */
static struct wrep_wait *note(struct wrep_op *op, enum wrep_until until, struct wrep_db *db)
{
	struct wrep_wait *wait = op->request ? &op->request->wait : NULL;

	if (!wait)
		return NULL;
	assert(!wait->db); /* an attempt ends with its first condition */
	wait->until = until;
	wait->db = db ? wrep_db_ref(db) : NULL;
	return wait;
}

bool wrep_wait_is_late(struct wrep_op *op)
{
	if (!op->notes.late_ms)
		op->notes.late_ms = wrep_now_ms() + CLOSE_MS;
	return op->never_waits || wrep_now_ms() >= op->notes.late_ms;
}

int wrep_wait_closed(struct wrep_op *op, struct wrep_db *db, unsigned own_opens)
{
	struct wrep_wait *wait = note(op, WREP_UNTIL_CLOSED, db);

	assert(op->notes.late_ms && !op->never_waits); /* see wrep_wait_is_late() */
	if (wait) {
		wait->own_opens = own_opens;
		wait->until_ms = op->notes.late_ms;
	}
	return WREP_AGAIN;
}

static int check_closed(struct wrep_request *r, struct round *round)
{
	struct wrep_db *db = r->wait.db;
	bool is_alone;

	pthread_mutex_lock(&db->lock);
	/* A copy may outlast its handle, until the applier has committed or discarded it. */
	is_alone = db->opens <= r->wait.own_opens && db->txn.kind != WREP_TXN_COPY;
	pthread_mutex_unlock(&db->lock);
	return is_alone || round->now_ms >= r->wait.until_ms ? WREP_AGAIN : WREP_PENDING;
}

int wrep_wait_until(struct wrep_op *op, struct wrep_db *db, bool (*holds)(struct wrep_db *db))
{
	struct wrep_wait *wait = note(op, WREP_UNTIL_TRUE, db);

	if (wait)
		wait->holds = holds;
	return WREP_AGAIN;
}

static int check_true(struct wrep_request *r, struct round *round)
{
	struct wrep_db *db = r->wait.db;
	bool holds;

	pthread_mutex_lock(&db->lock);
	holds = r->wait.holds(db);
	pthread_mutex_unlock(&db->lock);
	return holds ? WREP_AGAIN : WREP_PENDING;
}

static bool is_decided(struct wrep_db *db) REQUIRES(db->lock)
{
	return !db->pending;
}

int wrep_wait_decided(struct wrep_op *op, struct wrep_db *db)
{
	return wrep_wait_until(op, db, is_decided);
}

/* ---- a counter -------------------------------------------------------------------------------------- */

int wrep_wait_change(struct wrep_op *op, const _Atomic uint64_t *counter, uint64_t seen,
		     unsigned within_ms)
{
	struct wrep_wait *wait = note(op, WREP_UNTIL_CHANGED, NULL);

	if (wait) {
		wait->counter = counter;
		wait->seen = seen;
		wait->until_ms = wrep_now_ms() + within_ms;
	}
	return WREP_AGAIN;
}

static int check_changed(struct wrep_request *r, struct round *round)
{
	const bool has_changed = r->wait.counter && *r->wait.counter != r->wait.seen;

	return has_changed || round->now_ms >= r->wait.until_ms ? WREP_AGAIN : WREP_PENDING;
}

/* ---- a step that is made for the request ------------------------------------------------------------ */

struct wrep_request *wrep_wait_for_step(struct wrep_op *op)
{
	note(op, WREP_UNTIL_WOKEN, NULL);
	return op->request;
}

void wrep_wait_wake(struct wrep *w, struct wrep_request *request, int result)
{
	int before;

	assert(result <= 0);
	if (!request)
		return;
	assert(request->wait.until == WREP_UNTIL_WOKEN);
	before = atomic_exchange(&request->wait.outcome, result ? result : WREP_AGAIN);
	assert(before == WREP_PENDING); /* a step ends once; the request may be gone by now */
	wrep_waits_look(w);
}

static int check_woken(struct wrep_request *r, struct round *round)
{
	return r->wait.outcome;
}

/* ---- the node catches up ---------------------------------------------------------------------------- */

/* Does the node serve requests? Until then they wait, but a node that hears from no majority never catches up. So the wait is
 * given up once the node has made no progress for a while. An open's time counts from its attempt, so that a program on a node
 * that boots before the others waits for them. A name's time counts from the last progress: the kernel keeps the directory
 * locked while it asks for a name that an open with O_CREAT may make, and `ls` would wait with it. */

static bool serves(struct wrep *w)
{
	return wrep_is_ready(w) && !w->standing.begins_to_serve;
}

int wrep_wait_ready(struct wrep *w, struct wrep_op *op)
{
	if (wrep_closing(w))
		return -ENOTCONN;
	if (serves(w))
		return 0;
	note(op, WREP_UNTIL_READY, NULL);
	return WREP_AGAIN;
}

/* When the node last made progress in catching up; 0: it has caught up. */
static uint64_t last_progress_ms(struct wrep *w)
{
	struct wrep_waits *all = w->waits;
	uint64_t progress, at_ms;

	if (wrep_is_ready(w))
		return 0;
	progress = w->up->progress(w);
	pthread_mutex_lock(&all->lock);
	if (!all->progress_ms || progress != all->progress)
		all->progress_ms = wrep_now_ms();
	all->progress = progress;
	at_ms = all->progress_ms;
	pthread_mutex_unlock(&all->lock);
	return at_ms;
}

void wrep_note_progress(struct wrep *w)
{
	last_progress_ms(w);
}

static bool is_stalled(struct wrep *w, const struct wrep_request *r, uint64_t progress_ms)
{
	const uint64_t since_ms = r->reads_names ? 0 : r->wait.attempt_ms;
	const unsigned limit_ms = r->catch_up_ms ? r->catch_up_ms : commit_timeout_ms(w);

	return progress_ms &&
	       wrep_now_ms() >= (since_ms > progress_ms ? since_ms : progress_ms) + limit_ms;
}

static bool may_await_ready(struct wrep *w, const struct wrep_request *r)
{
	const uint64_t progress_ms = last_progress_ms(w);

	return !is_stalled(w, r, progress_ms) &&
	       !(progress_ms && gave_up(w->waits, r, WREP_UNTIL_READY, progress_ms));
}

static int check_ready(struct wrep_request *r, struct round *round)
{
	struct wrep *w = round->w;

	if (serves(w))
		return WREP_AGAIN;
	if (!is_stalled(w, r, last_progress_ms(w)))
		return WREP_PENDING;
	if (!r->reads_names) /* a known name is served then, and the open that follows has yet to wait */
		give_up(w->waits, r, WREP_UNTIL_READY);
	return -ETIMEDOUT;
}

/* ---- strict reads ----------------------------------------------------------------------------------- */

int wrep_wait_fresh(struct wrep *w, struct wrep_op *op)
{
	if (wrep_closing(w))
		return -ENOTCONN;
	if (!wrep_stale_awaited_ms(w))
		return 0;
	note(op, WREP_UNTIL_FRESH, NULL);
	return WREP_AGAIN;
}

bool wrep_name_suits_database(const struct wrep *w, const char *path)
{
	return wrep_name_is_for_database(w->config.match, path);
}

int wrep_wait_fresh_to_lock(struct wrep *w, struct wrep_op *op)
{
	if (op->request)
		op->request->wait.needs_leader = true;
	return wrep_wait_fresh(w, op);
}

int wrep_wait_fresh_to_look_up(struct wrep *w, struct wrep_op *op)
{
	op->request->wait.gives_way = true;
	return wrep_wait_fresh(w, op);
}

/* Sets the deadline of a strict read, and returns whether it lies ahead. The request's own age
 * counts too, in case the node is never fresh for long enough. */
static bool may_await_fresh(struct wrep *w, struct wrep_request *r)
{
	const uint64_t awaited_ms = wrep_stale_awaited_ms(w);

	r->wait.until_ms = (awaited_ms && awaited_ms < r->arrived_ms ? awaited_ms : r->arrived_ms) +
			   commit_timeout_ms(w);
	return wrep_now_ms() < r->wait.until_ms;
}

static int check_fresh(struct wrep_request *r, struct round *round)
{
	if (!wrep_stale_awaited_ms(round->w))
		return WREP_AGAIN;
	if (r->wait.needs_leader && !wrep_stale_expects_leader(round->w))
		return -EAGAIN;
	if (r->wait.gives_way && wrep_stale_awaits_expiry(round->w))
		return -EBUSY;
	return round->now_ms < r->wait.until_ms ? WREP_PENDING : -ETIMEDOUT;
}

bool wrep_waits_include_strict_read(struct wrep *w)
{
	const struct wrep_request *r;

	LOCK_SCOPE(w->waits->lock);
	TAILQ_FOREACH(r, &w->waits->list, wait.link)
		if (r->wait.state == WREP_WAIT_PARKED && r->wait.until == WREP_UNTIL_FRESH)
			return true;
	return false;
}

/* ---- the right to write ----------------------------------------------------------------------------- */

/* Where the node delegates, -EROFS means that it lacks the file's delegation, for which the attempt has asked. Otherwise only
 * the leader writes, and the host knows whether waiting is of use. */

/* Can this node get the right to write? Where only the leader writes, its writers may just pause, for a transfer.
 * And a leader that has lost its majority may be elected again, until it hears of another. */
static bool may_come_to_write(struct wrep *w)
{
	return w->config.follow_writer || wrep_writers_may_go_on(w);
}

/* The start of the request's wait, moved by its pauses: those have their own limit, and are no fault. */
static uint64_t waits_since_ms(const struct wrep_request *r)
{
	return r->arrived_ms + r->wait.paused_ms;
}

/* Returns whether the writers pause, and then moves the deadline. */
static bool allow_for_pause(struct wrep *w, struct wrep_wait *wait)
{
	const uint64_t now_ms = wrep_now_ms();
	bool pauses = false;

	if (!wrep_writers_may_begin(w)) {
		pthread_mutex_lock(&w->lock);
		pauses = w->leadership.writers_paused;
		pthread_mutex_unlock(&w->lock);
	}
	if (pauses) {
		wait->paused_ms += now_ms - wait->checked_ms;
		wait->until_ms += now_ms - wait->checked_ms;
	}
	wait->checked_ms = now_ms;
	return pauses;
}

static void note_if_in_vain(struct wrep *w, const struct wrep_request *r)
{
	if (wrep_now_ms() >= waits_since_ms(r) + commit_timeout_ms(w))
		give_up(w->waits, r, WREP_UNTIL_RIGHT);
}

/* Sets the deadline, `limit_ms` after the arrival. False: the result is final. */
static bool may_repeat(struct wrep *w, struct wrep_request *r, unsigned limit_ms)
{
	r->wait.until_ms = waits_since_ms(r) +
			   (limit_ms < commit_timeout_ms(w) ? limit_ms : commit_timeout_ms(w));
	return !r->wait.is_last && wrep_is_ready(w) && wrep_now_ms() < r->wait.until_ms;
}

static bool may_await_right(struct wrep *w, struct wrep_request *r)
{
	note_if_in_vain(w, r);
	return may_come_to_write(w) && may_repeat(w, r, r->waits_ms) &&
	       !gave_up(w->waits, r, WREP_UNTIL_RIGHT, 0);
}

bool wrep_wait_right(struct wrep *w, struct wrep_op *op, unsigned limit_ms)
{
	if (!op->request)
		return false;
	op->request->waits_ms = limit_ms;
	return may_await_right(w, op->request) && note(op, WREP_UNTIL_RIGHT, NULL);
}

/* Ends a wait with one last attempt, because only the attempt knows the right error. */
static int last_attempt(struct wrep_request *r)
{
	r->wait.is_last = true;
	return WREP_AGAIN;
}

static int check_right(struct wrep_request *r, struct round *round)
{
	struct wrep *w = round->w;
	const struct wrep_config *config = &w->config;
	const bool pauses = allow_for_pause(w, &r->wait);

	note_if_in_vain(w, r);
	if (round->now_ms >= r->wait.until_ms || !may_come_to_write(w))
		return last_attempt(r);
	if (wrep_writers_may_begin(w)) {
		const bool is_due = !wrep_delegating(w) || w->waits->grants != r->wait.grants ||
				    round->now_ms >= r->wait.attempt_ms + ASK_MS;

		return is_due ? WREP_AGAIN : WREP_PENDING;
	}
	if (!round->has_asked && config->follow_writer)
		round->is_denied = !config->host.ask_for_leadership ||
				   !config->host.ask_for_leadership(config->host_ctx);
	round->has_asked = true;
	return round->is_denied && !pauses ? last_attempt(r) : WREP_PENDING;
}

void wrep_waits_granted(struct wrep *w)
{
	w->waits->grants++;
	wrep_waits_look(w);
}

static int check_nothing(struct wrep_request *r, struct round *round)
{
	return WREP_AGAIN;
}

/* ---- rounds ----------------------------------------------------------------------------------------- */

static const struct rule {
	/* WREP_PENDING: the request waits on; else what `resume` gets. */
	int (*check)(struct wrep_request *r, struct round *round);
	unsigned every_ms; /* for its deadline and for signals; 0: it has neither */
} rules[] = {
	[WREP_UNTIL_NOW] = {check_nothing, 5},	 [WREP_UNTIL_CLOSED] = {check_closed, 10},
	[WREP_UNTIL_TRUE] = {check_true, 0},	 [WREP_UNTIL_WOKEN] = {check_woken, 0},
	[WREP_UNTIL_READY] = {check_ready, 100}, [WREP_UNTIL_RIGHT] = {check_right, 5},
	[WREP_UNTIL_FRESH] = {check_fresh, 10},	 [WREP_UNTIL_CHANGED] = {check_changed, 0},
};

/* Is the next check for signals due? The host reads /proc for it, so not every round checks. */
static bool is_time_for_signals(struct wrep_request *r, const struct round *round,
				unsigned every_ms)
{
	if (round->now_ms < r->wait.signals_ms + every_ms)
		return false;
	r->wait.signals_ms = round->now_ms;
	return true;
}

/* Has the caller got a signal, or been killed? A killed process that closes its files has no pending signal. */
static bool is_interrupted(struct wrep_request *r, const struct round *round)
{
	const enum wrep_until until = r->wait.until;
	struct wrep *w = round->w;

	if (until == WREP_UNTIL_CLOSED || !rules[until].every_ms ||
	    !is_time_for_signals(r, round, rules[until].every_ms))
		return false;
	return r->has_signal(r) || (r->tid && w->config.host.is_killed(w->config.host_ctx, r->tid));
}

static int examine_parked(struct wrep_request *r, struct round *round)
{
	const enum wrep_until until = r->wait.until;

	/* A step refers to its request, and ends by itself when the replica stops. */
	if (until != WREP_UNTIL_WOKEN && wrep_closing(round->w))
		return last_attempt(r);
	if (is_interrupted(r, round))
		return until == WREP_UNTIL_READY || until == WREP_UNTIL_FRESH ? -EINTR
									      : last_attempt(r);
	return rules[until].check(r, round);
}

static void unlist(struct wrep_waits *all, struct wrep_request *r) REQUIRES(all->lock)
{
	assert(r->wait.state != WREP_WAIT_ACTIVE && r != all->examined);
	if (r->wait.state == WREP_WAIT_PARKED) {
		assert(all->parked_count > 0);
		all->parked_count--;
	}
	r->wait.state = WREP_WAIT_ACTIVE;
	TAILQ_REMOVE(&all->list, r, wait.link);
}

/* Checks one request, and returns whether it has its outcome. Releases the lock meanwhile. */
static bool examine(struct wrep_waits *all, struct wrep_request *r, struct round *round)
	REQUIRES(all->lock)
{
	const bool is_parked = r->wait.state == WREP_WAIT_PARKED;
	int result = WREP_PENDING;

	all->examined = r;
	pthread_mutex_unlock(&all->lock);
	if (is_parked)
		result = examine_parked(r, round);
	else if (is_time_for_signals(r, round, WATCH_MS) && r->has_signal(r))
		r->wait.withdraw(round->w, r->wait.watched);
	pthread_mutex_lock(&all->lock);
	all->examined = NULL;
	if (result != WREP_PENDING)
		r->wait.outcome = result;
	return r->wait.outcome != WREP_PENDING;
}

static void forget_condition(struct wrep_request *r)
{
	if (r->wait.db)
		wrep_db_unref(r->wait.db);
	r->wait.db = NULL;
	r->wait.watched = NULL;
}

/* Checks all requests, and resumes those whose wait has ended. Releases the lock meanwhile. */
static void make_round(struct wrep_waits *all) REQUIRES(all->lock)
{
	struct round round = {.w = all->w, .now_ms = wrep_now_ms()};
	struct requests ended = TAILQ_HEAD_INITIALIZER(ended);
	struct wrep_request *r, *next;

	all->is_due = false;
	all->round_ms = NEVER;
	for (r = TAILQ_FIRST(&all->list); r; r = next) {
		const unsigned every_ms = r->wait.state == WREP_WAIT_PARKED
						  ? rules[r->wait.until].every_ms
						  : WATCH_MS;
		const bool has_ended = examine(all, r, &round);

		next = TAILQ_NEXT(r, wait.link);
		if (has_ended) {
			unlist(all, r);
			TAILQ_INSERT_TAIL(&ended, r, wait.link);
		} else if (r->wait.state == WREP_WAIT_PARKED &&
			   r->wait.until == WREP_UNTIL_CHANGED) {
			if (r->wait.until_ms < all->round_ms)
				all->round_ms = r->wait.until_ms;
		} else if (every_ms && round.now_ms + every_ms < all->round_ms) {
			all->round_ms = round.now_ms + every_ms;
		}
	}
	pthread_mutex_unlock(&all->lock);
	while ((r = TAILQ_FIRST(&ended))) {
		TAILQ_REMOVE(&ended, r, wait.link);
		forget_condition(r);
		r->resume(r, r->wait.outcome);
	}
	pthread_mutex_lock(&all->lock);
}

static void *waits_main(void *arg)
{
	struct wrep_waits *all = arg;

	prctl(PR_SET_NAME, "waits");
	pthread_mutex_lock(&all->lock);
	while (all->life == RUNNING || all->parked_count) {
		if (all->is_due || wrep_now_ms() >= all->round_ms)
			make_round(all);
		else if (all->round_ms == NEVER)
			pthread_cond_wait(&all->wake, &all->lock);
		else
			rlog_cond_wait(&all->wake, &all->lock, all->round_ms * RLOG_NS_PER_MS);
	}
	all->life = STOPPED;
	pthread_mutex_unlock(&all->lock);
	return NULL;
}

static void want_round(struct wrep_waits *all) REQUIRES(all->lock)
{
	all->is_due = true;
	pthread_cond_signal(&all->wake);
}

void wrep_waits_look(struct wrep *w)
{
	struct wrep_waits *all = w->waits;

	if (!all || !all->parked_count)
		return;
	pthread_mutex_lock(&all->lock);
	want_round(all);
	pthread_mutex_unlock(&all->lock);
}

/* ---- attempts --------------------------------------------------------------------------------------- */

void wrep_request_begin(struct wrep *w, struct wrep_request *request, struct wrep_op *op)
{
	struct wrep_wait *wait = &request->wait;

	assert(wait->state == WREP_WAIT_ACTIVE && !wait->db && !wait->watched);
	/* The notes are of one try of the whole request, which starts over after -EROFS or WREP_OUTDATED. But a
	 * delegation could lapse each time that a silent node is asked about its copies again. */
	if (wait->until == WREP_UNTIL_NOW || wait->until == WREP_UNTIL_RIGHT)
		op->notes = (struct wrep_op_notes){
			.finished_ids = {op->notes.finished_ids[0], op->notes.finished_ids[1]}};
	op->request = request;
	op->in_vain = gave_up(w->waits, request, WREP_UNTIL_RIGHT, 0);
	wait->until = WREP_UNTIL_NOW;
	atomic_store_explicit(&wait->outcome, WREP_PENDING, memory_order_relaxed);
	wait->grants = w->waits->grants;
	wait->attempt_ms = wait->attempt_ms ? wrep_now_ms() : request->arrived_ms;
	wait->checked_ms = wait->attempt_ms;
	if (!wait->signals_ms)
		wait->signals_ms = request->arrived_ms;
}

void wrep_wait_watch(struct wrep *w, struct wrep_op *op,
		     void (*withdraw)(struct wrep *w, struct wrep_op *op))
{
	struct wrep_waits *all = w->waits;
	struct wrep_request *r = op->request;
	const uint64_t at_ms = wrep_now_ms() + WATCH_MS;

	if (!r)
		return;
	r->wait.watched = op;
	r->wait.withdraw = withdraw;
	pthread_mutex_lock(&all->lock);
	assert(r->wait.state == WREP_WAIT_ACTIVE && r->wait.outcome == WREP_PENDING);
	r->wait.state = WREP_WAIT_WATCHED;
	TAILQ_INSERT_TAIL(&all->list, r, wait.link);
	if (at_ms < all->round_ms) {
		all->round_ms = at_ms;
		pthread_cond_signal(&all->wake);
	}
	pthread_mutex_unlock(&all->lock);
}

/* Stops watching a request whose op has ended. False: the thread is examining it just now, and passes the result on. */
static bool unwatch(struct wrep_waits *all, struct wrep_request *r, int result)
{
	bool is_examined;

	pthread_mutex_lock(&all->lock);
	assert(r->wait.state == WREP_WAIT_WATCHED);
	is_examined = all->examined == r;
	if (!is_examined) {
		unlist(all, r);
	} else if (result == WREP_AGAIN && r->wait.until == WREP_UNTIL_WOKEN) {
		r->wait.state = WREP_WAIT_PARKED; /* its step brings the outcome */
		all->parked_count++;
		want_round(all);
	} else {
		r->wait.outcome = result;
	}
	pthread_mutex_unlock(&all->lock);
	return !is_examined;
}

/* Parks the request. False: the replica stops. One that a step refers to is parked even then. */
static bool park(struct wrep *w, struct wrep_request *r)
{
	struct wrep_waits *all = w->waits;
	const bool has_step = r->wait.until == WREP_UNTIL_WOKEN;
	bool parks = has_step || !wrep_closing(w);

	r->wait.watched = NULL;
	if (!has_step)
		r->wait.outcome = WREP_PENDING;
	pthread_mutex_lock(&all->lock);
	assert(r->wait.state == WREP_WAIT_ACTIVE);
	parks = has_step || (parks && all->life != STOPPED);
	if (parks) {
		r->wait.state = WREP_WAIT_PARKED;
		TAILQ_INSERT_TAIL(&all->list, r, wait.link);
		all->parked_count++;
		want_round(all);
	}
	pthread_mutex_unlock(&all->lock);
	return parks;
}

/* Is the request to be parked? Sets `*result` to the answer that it gets otherwise. */
static bool may_wait(struct wrep *w, struct wrep_request *r, int *result)
{
	struct wrep_wait *wait = &r->wait;

	if (*result == -EROFS) {
		wait->until = WREP_UNTIL_RIGHT;
		return r->waits_ms && may_await_right(w, r);
	}
	/* WREP_AGAIN without a condition comes from an inner op, which could not wait. */
	if (*result == WREP_OUTDATED || (*result == WREP_AGAIN && wait->until == WREP_UNTIL_NOW)) {
		*result = -ESTALE; /* the kernel then walks the path again, once */
		wait->until = WREP_UNTIL_NOW;
		return may_repeat(w, r, WREP_WAITS_LONG);
	}
	if (*result == WREP_AGAIN && wait->until == WREP_UNTIL_FRESH) {
		*result = -ETIMEDOUT;
		return may_await_fresh(w, r);
	}
	if (*result != WREP_AGAIN || wait->until != WREP_UNTIL_READY)
		return *result == WREP_AGAIN;
	*result = -ETIMEDOUT;
	return may_await_ready(w, r);
}

bool wrep_request_waits(struct wrep *w, struct wrep_request *request, int *result)
{
	assert(*result <= 0);
	if (request->wait.watched && !unwatch(w->waits, request, *result))
		return true;
	if (may_wait(w, request, result)) {
		if (park(w, request))
			return true;
		*result = request->wait.until == WREP_UNTIL_READY ? -ENOTCONN : -EIO;
	}
	forget_condition(request);
	assert(*result != WREP_AGAIN && *result != WREP_OUTDATED);
	if (request->joins_for_sqlite && *result && *result != -ESTALE && *result != -EINTR)
		*result = -EISDIR;
	return false;
}

/* ---- its life --------------------------------------------------------------------------------------- */

/* No other thread knows the queue before pthread_create(). */
int wrep_waits_new(struct wrep *w) UNCHECKED
{
	struct wrep_waits *all = calloc(1, sizeof *all);
	int rc;

	if (!all)
		return -ENOMEM;
	all->w = w;
	all->round_ms = NEVER;
	pthread_mutex_init(&all->lock, NULL);
	pthread_cond_init(&all->wake, NULL);
	TAILQ_INIT(&all->list);
	w->waits = all;
	rc = pthread_create(&all->thread, NULL, waits_main, all);
	if (rc)
		all->life = STOPPED;
	return -rc;
}

void wrep_waits_stop(struct wrep *w)
{
	struct wrep_waits *all = w->waits;
	bool runs;

	if (!all)
		return;
	pthread_mutex_lock(&all->lock);
	runs = all->life == RUNNING;
	if (runs)
		all->life = STOPPING;
	want_round(all);
	pthread_mutex_unlock(&all->lock);
	if (runs)
		pthread_join(all->thread, NULL);
}

void wrep_waits_end_rest(struct wrep *w)
{
	struct wrep_waits *all = w->waits;

	if (!all || !all->parked_count)
		return;
	pthread_mutex_lock(&all->lock);
	if (all->life == STOPPED)
		make_round(all);
	pthread_mutex_unlock(&all->lock);
}

/* No other thread knows the queue any more. */
void wrep_waits_free(struct wrep *w) UNCHECKED
{
	struct wrep_waits *all = w->waits;

	if (!all)
		return;
	wrep_waits_stop(w);
	assert(!all->parked_count);
	pthread_cond_destroy(&all->wake);
	pthread_mutex_destroy(&all->lock);
	free(all);
	w->waits = NULL;
}
