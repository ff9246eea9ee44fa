/* The work queue.
 *
 * All works are in one list, by their sequence, from the push until they are done. Beside it each lane that has work
 * holds its places in a list of its own, and those about everything are in a third, so that whether a work may begin is
 * known without a search. Those that may are in a list of their own, READY.
 *
 *	works    1 ── 2 ── 3 ── 4 ── 5 ── 6
 *	lane A   1 ─────── 3 ──────────── 6       3 may begin when it is the first of A and of B, and no
 *	lane B        2 ── 3                      work about everything (5) is older
 *	all                          5            5 may begin when it is the first of all works
 *
 * A work is in one state at a time:
 *
 *	HELD ──→ READY ──→ RUNNING ──→ done
 *	  └── overtakes ──→ ↑   ↓
 *	             PUT_OFF, YIELDED
 *
 * A lane exists while a work is in it.
 */
#include "base/work.h"

#include <assert.h>
#include <errno.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include "clock.h"
#include "guarded.h"
#include "hash.h"
#include "scope.h"
#include "walrepl.h"

#define LOCK_RETRY_MS 2

struct wrep_lane {
	uint64_t id;
	TAILQ_HEAD(, wrep_place) places;
	uint64_t reached_by; /* the last search that came here */
	UT_hash_handle hh;
};

struct wrep_queue {
	void (*room)(void *ctx);
	void *ctx;
	pthread_mutex_t lock;
	pthread_cond_t wake;
	struct wrep_works works GUARDED_BY(lock); /* all, by their sequence */
	struct wrep_works ready
		GUARDED_BY(lock); /* of these, those in that state, by their sequence */
	struct wrep_works running GUARDED_BY(lock);
	struct wrep_works put_off GUARDED_BY(lock);    /* by the time when they are run again */
	struct wrep_works yielded GUARDED_BY(lock);    /* in the order in which they did */
	struct wrep_works barriers GUARDED_BY(lock);   /* those about everything */
	struct wrep_works sweeps GUARDED_BY(lock);     /* that have not begun */
	struct wrep_works overtaking GUARDED_BY(lock); /* those that may, and have not begun */
	struct wrep_lane *lanes GUARDED_BY(lock);
	uint64_t last_sequence GUARDED_BY(lock);
	size_t bytes GUARDED_BY(lock);
	size_t awaited_count GUARDED_BY(lock);
	uint64_t last_search GUARDED_BY(lock); /* through the lanes */
	bool was_full GUARDED_BY(lock), closed GUARDED_BY(lock);
	bool may_nap GUARDED_BY(lock); /* the last work that began could wait */
	bool naps GUARDED_BY(lock);
	bool retries_starved GUARDED_BY(lock); /* the running work was starved in its last run */
	uint64_t done_count GUARDED_BY(lock);
	uint64_t sliced_ns GUARDED_BY(lock); /* when the last slice ended; 0: there was none */
};

/* A few dozen bytes: without these the machine is beyond help. */
static void *must(void *p)
{
	if (!p)
		abort();
	return p;
}

/* ---- a work ---------------------------------------------------------------------------------------- */

void *wrep_work_make(size_t size, const struct wrep_work_ops *ops)
{
	struct wrep_work *work = must(calloc(1, size));

	work->ops = ops;
	return work;
}

void wrep_work_carries_out(struct wrep_work *work, uint64_t index, struct rlog_buf *buf)
{
	assert(!work->sequence && !work->buf);
	work->index = index;
	work->buf = buf ? rlog_buf_ref(buf) : NULL;
}

void wrep_work_end(struct wrep_work *work, int result)
{
	struct wrep_op *op = work->op;

	assert(result <= 0);
	work->op = NULL;
	if (op)
		op->done(op, result);
}

void wrep_work_cancel(struct wrep *w, struct wrep_work *work)
{
	if (work->ops->cancel)
		work->ops->cancel(w, work);
	wrep_work_end(work, -EIO);
}

void wrep_work_is_about(struct wrep_work *work, uint64_t id)
{
	unsigned n = work->place_count;

	for (unsigned i = 0; i < n; i++)
		if (work->places[i].id == id)
			return;
	if (!(n & (n - 1))) /* it is full at 0, 1, 2, 4, 8, ... */
		work->places = must(realloc(work->places, (n ? 2 * n : 1) * sizeof *work->places));
	work->places[n] = (struct wrep_place){.id = id};
	work->place_count++;
}

void wrep_work_is_about_all(struct wrep_work *work)
{
	work->scope = WREP_WORK_ALL;
}

void wrep_work_is_sweep(struct wrep_work *work)
{
	work->scope = WREP_WORK_SWEEP;
}

void wrep_work_starve(struct wrep_work *work, unsigned ms)
{
	wrep_work_put_off(work, ms);
	work->is_starved = true;
}

void wrep_work_drop(struct wrep_work *work)
{
	if (!work)
		return;
	assert(!work->sequence);
	if (work->ops->release)
		work->ops->release(work);
	if (work->db)
		work->db_ops->unref(work->db);
	rlog_buf_unref(work->buf);
	free(work->places);
	free(work);
}

void wrep_work_put_off(struct wrep_work *work, unsigned ms)
{
	assert(ms && work->state == WREP_WORK_RUNNING);
	work->again_ms = ms;
}

void wrep_work_yield(struct wrep_work *work)
{
	assert(work->state == WREP_WORK_RUNNING);
	work->yields = true;
}

/* ---- lanes ----------------------------------------------------------------------------------------- */

/* False: others are before it. */
static bool enter_lane(struct wrep_queue *q, struct wrep_work *work, struct wrep_place *place)
	REQUIRES(q->lock)
{
	struct wrep_lane *lane;

	HASH_FIND(hh, q->lanes, &place->id, sizeof place->id, lane);
	if (!lane) {
		lane = must(calloc(1, sizeof *lane));
		lane->id = place->id;
		TAILQ_INIT(&lane->places);
		HASH_ADD(hh, q->lanes, id, sizeof lane->id, lane);
	}
	place->work = work;
	place->lane = lane;
	TAILQ_INSERT_TAIL(&lane->places, place, link);
	return TAILQ_FIRST(&lane->places) == place;
}

/* The work that is the first of that lane now, and was not; or NULL. */
static struct wrep_work *leave_lane(struct wrep_queue *q, struct wrep_place *place)
	REQUIRES(q->lock)
{
	struct wrep_lane *lane = place->lane;
	bool was_first = TAILQ_FIRST(&lane->places) == place;

	TAILQ_REMOVE(&lane->places, place, link);
	if (TAILQ_EMPTY(&lane->places)) {
		HASH_DELETE(hh, q->lanes, lane);
		free(lane);
		return NULL;
	}
	return was_first ? TAILQ_FIRST(&lane->places)->work : NULL;
}

/* ---- who may begin ---------------------------------------------------------------------------------- */

/* Is a work about everything before it? */
static bool is_behind_barrier(const struct wrep_queue *q, const struct wrep_work *work)
	REQUIRES(q->lock)
{
	const struct wrep_work *barrier = TAILQ_FIRST(&q->barriers);

	return barrier && barrier->sequence < work->sequence;
}

/* Does nothing hold it any more? (Of a sweep may_sweep() tells.) */
static bool is_free(const struct wrep_queue *q, const struct wrep_work *work) REQUIRES(q->lock)
{
	if (work->scope == WREP_WORK_ALL)
		return TAILQ_FIRST(&q->works) == work;
	return work->scope == WREP_WORK_LANES && !work->places_behind &&
	       !is_behind_barrier(q, work);
}

/* It is READY, if it was held and is free. */
static void look_at(struct wrep_queue *q, struct wrep_work *work) REQUIRES(q->lock)
{
	struct wrep_work *before;

	if (work->state != WREP_WORK_HELD || !is_free(q, work))
		return;
	work->state = WREP_WORK_READY;
	TAILQ_FOREACH_REVERSE(before, &q->ready, wrep_works, state_link)
	if (before->sequence < work->sequence)
		break;
	if (before)
		TAILQ_INSERT_AFTER(&q->ready, before, work, state_link);
	else
		TAILQ_INSERT_HEAD(&q->ready, work, state_link);
}

/* All that is before it has been tried. */
static bool may_sweep(const struct wrep_queue *q, const struct wrep_work *sweep) REQUIRES(q->lock)
{
	const struct wrep_work *ready = TAILQ_FIRST(&q->ready), *running;

	if (ready && ready->sequence < sweep->sequence)
		return false;
	TAILQ_FOREACH(running, &q->running, state_link)
		if (running->sequence < sweep->sequence)
			return false;
	TAILQ_FOREACH(running, &q->yielded, state_link)
		if (running->sequence < sweep->sequence)
			return false;
	return !is_behind_barrier(q, sweep);
}

/* Is one that is put off in its way? */
static bool is_kept_waiting(const struct wrep_queue *q, const struct wrep_work *work)
	REQUIRES(q->lock)
{
	if (TAILQ_EMPTY(&q->put_off))
		return false;
	for (unsigned i = 0; i < work->place_count; i++)
		if (TAILQ_FIRST(&work->places[i].lane->places)->work->state == WREP_WORK_PUT_OFF)
			return true;
	return is_behind_barrier(q, work);
}

/* Is it put off, or does it wait for one that is, through however many lanes? */
static bool leads_to_put_off(const struct wrep_work *work, uint64_t search)
{
	for (unsigned i = 0; i < work->place_count && work->state == WREP_WORK_HELD; i++) {
		struct wrep_lane *lane = work->places[i].lane;

		if (lane->reached_by == search)
			continue;
		lane->reached_by = search;
		if (leads_to_put_off(TAILQ_FIRST(&lane->places)->work, search))
			return true;
	}
	return work->state == WREP_WORK_PUT_OFF;
}

/* The first that goes past what it waits for. */
static struct wrep_work *find_overtaking(struct wrep_queue *q) REQUIRES(q->lock)
{
	struct wrep_work *work;

	if (TAILQ_EMPTY(&q->put_off))
		return NULL;
	TAILQ_FOREACH(work, &q->overtaking, overtaking_link)
		if (work->state == WREP_WORK_HELD &&
		    (is_behind_barrier(q, work) || leads_to_put_off(work, ++q->last_search)) &&
		    work->ops->overtakes(work))
			break;
	return work;
}

/* Who begins next, or NULL. `*until_ns`: the time from which on there may be another, if that is earlier. */
static struct wrep_work *find(struct wrep_queue *q, uint64_t *until_ns) REQUIRES(q->lock)
{
	struct wrep_work *work = find_overtaking(q), *sweep = TAILQ_FIRST(&q->sweeps);
	struct wrep_work *yielded = TAILQ_FIRST(&q->yielded);

	if (work)
		return work;
	work = TAILQ_FIRST(&q->put_off);
	if (work && (q->closed || work->again_at_ns <= rlog_clock_ns()))
		return work;
	if (work && work->again_at_ns < *until_ns)
		*until_ns = work->again_at_ns;
	work = sweep && may_sweep(q, sweep) ? sweep : TAILQ_FIRST(&q->ready);
	return yielded && (!work || work->sequence > yielded->yields_to) ? yielded : work;
}

/* ---- the queue ------------------------------------------------------------------------------------- */

static void start(struct wrep_queue *q) UNCHECKED /* nobody else knows it yet */
{
	TAILQ_INIT(&q->works);
	TAILQ_INIT(&q->ready);
	TAILQ_INIT(&q->running);
	TAILQ_INIT(&q->put_off);
	TAILQ_INIT(&q->yielded);
	TAILQ_INIT(&q->barriers);
	TAILQ_INIT(&q->sweeps);
	TAILQ_INIT(&q->overtaking);
}

struct wrep_queue *wrep_queue_new(void (*room)(void *ctx), void *ctx)
{
	struct wrep_queue *q = calloc(1, sizeof *q);

	if (!q)
		return NULL;
	q->room = room;
	q->ctx = ctx;
	pthread_mutex_init(&q->lock, NULL);
	pthread_cond_init(&q->wake, NULL);
	start(q);
	return q;
}

void wrep_queue_free(struct wrep_queue *q) UNCHECKED /* nobody else knows it any more */
{
	if (!q)
		return;
	assert(TAILQ_EMPTY(&q->works) && !q->lanes && !q->bytes);
	pthread_cond_destroy(&q->wake);
	pthread_mutex_destroy(&q->lock);
	free(q);
}

void wrep_queue_push(struct wrep_queue *q, struct wrep_work *work)
{
	bool wakes;

	pthread_mutex_lock(&q->lock);
	assert(!work->sequence && (!work->db || work->db_ops));
	assert(work->scope == WREP_WORK_LANES || !work->place_count);
	work->sequence = ++q->last_sequence;
	work->needs_log = work->index;
	work->bytes = work->buf ? work->buf->len : 0;
	work->state = WREP_WORK_HELD;
	TAILQ_INSERT_TAIL(&q->works, work, link);
	if (work->scope == WREP_WORK_ALL)
		TAILQ_INSERT_TAIL(&q->barriers, work, scope_link);
	else if (work->scope == WREP_WORK_SWEEP)
		TAILQ_INSERT_TAIL(&q->sweeps, work, scope_link);
	if (work->ops->overtakes)
		TAILQ_INSERT_TAIL(&q->overtaking, work, overtaking_link);
	for (unsigned i = 0; i < work->place_count; i++)
		work->places_behind += !enter_lane(q, work, &work->places[i]);
	q->bytes += work->bytes;
	q->awaited_count += work->is_awaited;
	look_at(q, work);
	wakes = !work->can_wait || !q->naps;
	pthread_mutex_unlock(&q->lock);
	/* Who wakes while the lock is held sleeps again at once, and has to be woken twice. */
	if (wakes)
		pthread_cond_broadcast(&q->wake);
}

void wrep_queue_hurry(struct wrep_queue *q)
{
	pthread_cond_broadcast(&q->wake);
}

static void begin(struct wrep_queue *q, struct wrep_work *work) REQUIRES(q->lock)
{
	bool is_first_time = work->state == WREP_WORK_HELD || work->state == WREP_WORK_READY;

	assert(work->state != WREP_WORK_RUNNING);
	assert(work->state != WREP_WORK_READY || !work->places_behind);
	if (work->state == WREP_WORK_READY)
		TAILQ_REMOVE(&q->ready, work, state_link);
	else if (work->state == WREP_WORK_PUT_OFF)
		TAILQ_REMOVE(&q->put_off, work, state_link);
	else if (work->state == WREP_WORK_YIELDED)
		TAILQ_REMOVE(&q->yielded, work, state_link);
	if (is_first_time && work->scope == WREP_WORK_SWEEP)
		TAILQ_REMOVE(&q->sweeps, work, scope_link);
	if (is_first_time && work->ops->overtakes)
		TAILQ_REMOVE(&q->overtaking, work, overtaking_link);
	if (is_first_time)
		work->amid = work->state == WREP_WORK_HELD && work->scope != WREP_WORK_SWEEP;
	work->state = WREP_WORK_RUNNING;
	work->again_ms = 0;
	q->retries_starved = work->is_starved;
	work->is_starved = work->waits_for_sqlite = work->is_visible = false;
	work->yields = false;
	q->may_nap = work->can_wait;
	TAILQ_INSERT_TAIL(&q->running, work, state_link);
}

struct wrep_work *wrep_queue_next(struct wrep_queue *q, int timeout_ms)
{
	uint64_t until = timeout_ms < 0 ? UINT64_MAX
					: rlog_clock_ns() + (uint64_t)timeout_ms * RLOG_NS_PER_MS;
	struct wrep_work *work;
	bool late = false;

	pthread_mutex_lock(&q->lock);
	for (;;) {
		uint64_t wake_at = until;

		work = find(q, &wake_at);
		if (work || q->closed || late)
			break;
		q->naps = q->may_nap;
		q->may_nap = false;
		if (q->naps && wake_at > rlog_clock_ns() + WREP_NAP_MS * RLOG_NS_PER_MS)
			wake_at = rlog_clock_ns() + WREP_NAP_MS * RLOG_NS_PER_MS;
		if (wake_at == UINT64_MAX)
			pthread_cond_wait(&q->wake, &q->lock);
		else if (rlog_cond_wait(&q->wake, &q->lock, wake_at))
			late = wake_at == until;
		q->naps = false;
	}
	if (work)
		begin(q, work);
	pthread_mutex_unlock(&q->lock);
	return work;
}

/* It is run again later. */
static void wait_on(struct wrep_queue *q, struct wrep_work *work) REQUIRES(q->lock)
{
	struct wrep_work *before;

	work->state = WREP_WORK_PUT_OFF;
	work->again_at_ns = rlog_clock_ns() + work->again_ms * RLOG_NS_PER_MS;
	TAILQ_FOREACH_REVERSE(before, &q->put_off, wrep_works, state_link)
	if (before->again_at_ns <= work->again_at_ns)
		break;
	if (before)
		TAILQ_INSERT_AFTER(&q->put_off, before, work, state_link);
	else
		TAILQ_INSERT_HEAD(&q->put_off, work, state_link);
}

/* It leaves its lanes, and what it held back may be free. */
static void leave(struct wrep_queue *q, struct wrep_work *work) REQUIRES(q->lock)
{
	struct wrep_work *behind = TAILQ_NEXT(work, link);

	TAILQ_REMOVE(&q->works, work, link);
	for (unsigned i = 0; i < work->place_count; i++) {
		struct wrep_work *first = leave_lane(q, &work->places[i]);

		if (first) {
			assert(first->places_behind > 0);
			first->places_behind--;
			look_at(q, first);
		}
	}
	if (work->scope == WREP_WORK_ALL) {
		TAILQ_REMOVE(&q->barriers, work, scope_link);
		for (; behind && !is_behind_barrier(q, behind); behind = TAILQ_NEXT(behind, link))
			look_at(q, behind);
	}
	if (!TAILQ_EMPTY(&q->works))
		look_at(q, TAILQ_FIRST(&q->works)); /* perhaps about everything */
	assert(q->bytes >= work->bytes && q->awaited_count >= work->is_awaited);
	q->bytes -= work->bytes;
	q->awaited_count -= work->is_awaited;
	if (!work->ops->is_no_progress)
		q->done_count++;
}

void wrep_queue_done(struct wrep_queue *q, struct wrep_work *work)
{
	bool room = false, again = work->again_ms || work->yields;

	pthread_mutex_lock(&q->lock);
	assert(work->state == WREP_WORK_RUNNING);
	TAILQ_REMOVE(&q->running, work, state_link);
	q->retries_starved = false;
	if (work->yields) {
		work->state = WREP_WORK_YIELDED;
		work->yields_to = q->last_sequence;
		TAILQ_INSERT_TAIL(&q->yielded, work, state_link);
		if (!work->grants_lock) { /* which only waits */
			q->done_count++;
			q->sliced_ns = rlog_clock_ns();
		}
	} else if (again) {
		wait_on(q, work);
	} else {
		leave(q, work);
		room = q->was_full;
		q->was_full = false;
	}
	pthread_cond_broadcast(&q->wake); /* what waited for it may begin */
	pthread_mutex_unlock(&q->lock);
	if (again)
		return;
	work->sequence = 0;
	wrep_work_drop(work);
	if (room)
		q->room(q->ctx);
}

void wrep_queue_retire(struct wrep_queue *q)
{
	struct wrep_work *work;

	pthread_mutex_lock(&q->lock);
	TAILQ_FOREACH(work, &q->works, link) {
		if (work->state == WREP_WORK_RUNNING)
			continue;
		if (work->db)
			work->db_ops->retire(work->db);
		if (work->ops->retire)
			work->ops->retire(work);
	}
	pthread_mutex_unlock(&q->lock);
}

bool wrep_queue_is_full(struct wrep_queue *q)
{
	bool full;

	pthread_mutex_lock(&q->lock);
	full = q->bytes > WREP_QUEUE_BYTES_MAX && !q->closed;
	q->was_full = full;
	pthread_mutex_unlock(&q->lock);
	return full;
}

void wrep_queue_close(struct wrep_queue *q)
{
	pthread_mutex_lock(&q->lock);
	q->closed = true;
	pthread_cond_broadcast(&q->wake);
	pthread_mutex_unlock(&q->lock);
}

bool wrep_queue_is_closed(struct wrep_queue *q)
{
	bool closed;

	pthread_mutex_lock(&q->lock);
	closed = q->closed;
	pthread_mutex_unlock(&q->lock);
	return closed;
}

bool wrep_queue_holds(struct wrep_queue *q, const char *name)
{
	struct wrep_work *work;

	pthread_mutex_lock(&q->lock);
	TAILQ_FOREACH(work, &q->works, link)
		if (work->state != WREP_WORK_RUNNING && !strcmp(work->ops->name, name))
			break;
	pthread_mutex_unlock(&q->lock);
	return work != NULL;
}

uint64_t wrep_queue_done_count(struct wrep_queue *q)
{
	uint64_t count;

	pthread_mutex_lock(&q->lock);
	count = q->done_count;
	pthread_mutex_unlock(&q->lock);
	return count;
}

size_t wrep_queue_awaited_count(struct wrep_queue *q)
{
	LOCK_SCOPE(q->lock);

	return q->awaited_count;
}

bool wrep_queue_has_sliced(struct wrep_queue *q, unsigned ms)
{
	bool has;

	pthread_mutex_lock(&q->lock);
	has = q->sliced_ns && rlog_clock_ns() - q->sliced_ns < ms * RLOG_NS_PER_MS;
	pthread_mutex_unlock(&q->lock);
	return has;
}

bool wrep_queue_has_put_off(struct wrep_queue *q)
{
	const struct wrep_work *work;

	pthread_mutex_lock(&q->lock);
	TAILQ_FOREACH(work, &q->put_off, state_link)
		if (work->scope != WREP_WORK_LANES || work->place_count || !work->ops->is_no_progress)
			break;
	pthread_mutex_unlock(&q->lock);
	return work != NULL;
}

bool wrep_queue_is_stuck(struct wrep_queue *q)
{
	const struct wrep_work *running;
	bool is;

	pthread_mutex_lock(&q->lock);
	running = TAILQ_FIRST(&q->running);
	is = !TAILQ_EMPTY(&q->put_off) && TAILQ_EMPTY(&q->yielded) &&
	     !(running && running->yields_to);
	pthread_mutex_unlock(&q->lock);
	return is;
}

uint64_t wrep_queue_undone_entry(struct wrep_queue *q)
{
	struct wrep_work *work;
	uint64_t entry;

	pthread_mutex_lock(&q->lock);
	TAILQ_FOREACH(work, &q->works, link)
		if (work->index)
			break;
	entry = work ? work->index : 0;
	pthread_mutex_unlock(&q->lock);
	return entry;
}

uint64_t wrep_queue_undone_entry_in(struct wrep_queue *q, uint64_t id)
{
	LOCK_SCOPE(q->lock);
	struct wrep_work *work;

	TAILQ_FOREACH(work, &q->works, link)
		for (unsigned i = 0; i < work->place_count; i++)
			if (work->index && work->places[i].id == id)
				return work->index;
	return 0;
}

uint64_t wrep_queue_undone_lane(struct wrep_queue *q, uint64_t index, uint64_t after)
{
	uint64_t lane = UINT64_MAX;
	struct wrep_work *work;

	pthread_mutex_lock(&q->lock);
	TAILQ_FOREACH(work, &q->works, link) {
		if (!work->index || work->index > index)
			continue;
		if (!work->ops->record)
			lane = WREP_LANE_NAMES;
		for (unsigned i = 0; i < work->place_count; i++)
			if (work->places[i].id > after && work->places[i].id < lane)
				lane = work->places[i].id;
	}
	pthread_mutex_unlock(&q->lock);
	return lane;
}

uint64_t wrep_queue_oldest_entry(struct wrep_queue *q)
{
	struct wrep_work *work;
	uint64_t entry;

	pthread_mutex_lock(&q->lock);
	TAILQ_FOREACH(work, &q->works, link)
		if (work->needs_log)
			break;
	entry = work ? work->index : 0;
	pthread_mutex_unlock(&q->lock);
	return entry;
}

/* ---- what waits for long ------------------------------------------------------------------------------ */

bool wrep_queue_is_heavy(struct wrep_queue *q)
{
	bool heavy;

	pthread_mutex_lock(&q->lock);
	heavy = q->bytes > WREP_QUEUE_BYTES_MAX / 2 && !TAILQ_EMPTY(&q->put_off);
	pthread_mutex_unlock(&q->lock);
	return heavy;
}

/* The first that is put off, or stands behind one that is, after `work` (NULL: the first at all); or NULL. */
static struct wrep_work *next_waiting(struct wrep_queue *q, const struct wrep_work *work)
{
	struct wrep_work *next;

	pthread_mutex_lock(&q->lock);
	next = work ? TAILQ_NEXT(work, link) : TAILQ_FIRST(&q->works);
	while (next && next->state != WREP_WORK_PUT_OFF &&
	       !(next->state == WREP_WORK_HELD && is_kept_waiting(q, next)))
		next = TAILQ_NEXT(next, link);
	pthread_mutex_unlock(&q->lock);
	return next;
}

void wrep_queue_record(struct wrep_queue *q, struct wrep *w)
{
	struct wrep_work *work = NULL;

	while ((work = next_waiting(q, work))) /* nobody else takes one out */
		if (work->ops->record)
			work->ops->record(w, work);
}

struct wrep_work *wrep_queue_successor(struct wrep_queue *q, const struct wrep_work *work)
{
	const struct wrep_place *place;
	const struct wrep_work *sweep;
	struct wrep_work *next;

	pthread_mutex_lock(&q->lock);
	place = work->place_count == 1 ? TAILQ_NEXT(&work->places[0], link) : NULL;
	next = place ? place->work : NULL;
	sweep = TAILQ_FIRST(&q->sweeps);
	if (next && (next->place_count != 1 || is_behind_barrier(q, next) ||
		     (sweep && sweep->sequence < next->sequence)))
		next = NULL;
	pthread_mutex_unlock(&q->lock);
	return next;
}

/* With a NULL `work`, any thread may ask about the whole queue. */
bool wrep_queue_starves_before(struct wrep_queue *q, const struct wrep_work *work)
{
	const struct wrep_work *other;
	bool found;

	pthread_mutex_lock(&q->lock);
	found = !work && q->retries_starved;
	TAILQ_FOREACH(other, &q->put_off, state_link)
		found |= other->is_starved && (!work || other->sequence < work->sequence);
	pthread_mutex_unlock(&q->lock);
	return found;
}

/* A work that only polls has no lane and carries out no entry. */
static bool holds_back_locks(const struct wrep_work *work)
{
	return !work->waits_for_sqlite && !work->is_visible && (work->place_count || work->index);
}

bool wrep_queue_is_first_in(struct wrep_queue *q, const struct wrep_work *work, uint64_t lane)
{
	bool is_first = false;

	pthread_mutex_lock(&q->lock);
	for (unsigned i = 0; i < work->place_count; i++)
		if (work->places[i].id == lane)
			is_first = TAILQ_FIRST(&work->places[i].lane->places) == &work->places[i];
	pthread_mutex_unlock(&q->lock);
	return is_first;
}

static void reach_lanes(const struct wrep_work *work, uint64_t search)
{
	for (unsigned i = 0; i < work->place_count; i++)
		work->places[i].lane->reached_by = search;
}

static bool is_in_reached_lane(const struct wrep_work *work, uint64_t search)
{
	for (unsigned i = 0; i < work->place_count; i++)
		if (work->places[i].lane->reached_by == search)
			return true;
	return false;
}

struct wrep_work *wrep_queue_starving(struct wrep_queue *q)
{
	struct wrep_work *first = NULL, **end = &first, *work;
	bool holds_all = false;
	LOCK_SCOPE(q->lock);

	q->last_search++;
	TAILQ_FOREACH(work, &q->works, link) {
		holds_all |= first && work->scope == WREP_WORK_ALL;
		if (work->is_starved || holds_all || is_in_reached_lane(work, q->last_search)) {
			reach_lanes(work, q->last_search);
			*end = work;
			end = &work->next_starving;
		}
	}
	*end = NULL;
	return first;
}

static bool is_request(const struct wrep_work *work)
{
	return work->is_awaited || work->ops->is_own_commit;
}

static bool is_about_names(const struct wrep_work *work)
{
	for (unsigned i = 0; i < work->place_count; i++)
		if (work->places[i].id == WREP_LANE_NAMES)
			return true;
	return false;
}

/* A work waits for older ones only, so one pass in their order finds all that are held back. */
static bool holds_up(struct wrep_queue *q, const struct wrep_work *work,
		     bool (*matches)(const struct wrep_work *work)) REQUIRES(q->lock)
{
	const bool holds_locks = holds_back_locks(work);
	bool holds_all = false, found = false;

	reach_lanes(work, ++q->last_search);
	while (!found && (work = TAILQ_NEXT(work, link))) {
		holds_all |= work->scope == WREP_WORK_ALL;
		if (holds_all || (holds_locks && work->grants_lock) ||
		    is_in_reached_lane(work, q->last_search)) {
			reach_lanes(work, q->last_search);
			found = matches(work);
		}
	}
	return found;
}

static bool carries_entry(const struct wrep_work *work)
{
	return work->index;
}

/* Is all that waits in the lanes of `work`, before `lock`, about the same file alone? A work of the same kind is, although its
 * parts have a lane of their own. */
static bool holds_up_one_file(const struct wrep_work *work, const struct wrep_work *lock)
{
	for (unsigned i = 0; i < work->place_count; i++)
		for (const struct wrep_place *p = TAILQ_NEXT(&work->places[i], link);
		     p && p->work->sequence < lock->sequence; p = TAILQ_NEXT(p, link))
			if (p->work->place_count > 1 && p->work->ops != work->ops)
				return false;
	return true;
}

static bool may_pass(struct wrep_queue *q, const struct wrep_work *yielded,
		     const struct wrep_work *lock) REQUIRES(q->lock)
{
	if (yielded->is_visible)
		return !holds_up(q, yielded, carries_entry);
	return yielded->ops->keeps_out && holds_up_one_file(yielded, lock) &&
	       yielded->ops->keeps_out(yielded, lock->holder);
}

/* Can an earlier work run now, which the holder of `lock` may need? */
static bool must_yield(struct wrep_queue *q, const struct wrep_work *lock) REQUIRES(q->lock)
{
	const struct wrep_work *other = TAILQ_FIRST(&q->ready);

	if (other && other->sequence < lock->sequence)
		return true;
	TAILQ_FOREACH(other, &q->yielded, state_link)
		if (other->sequence < lock->sequence && !may_pass(q, other, lock))
			return true;
	return false;
}

/* Held works need no check: each waits for an earlier one that is ready, has yielded or is put off. */
bool wrep_queue_delay_lock(struct wrep_queue *q, struct wrep_work *work)
{
	const struct wrep_work *other;

	if (!work->grants_lock || wrep_queue_starves_before(q, work))
		return false;
	pthread_mutex_lock(&q->lock);
	TAILQ_FOREACH(other, &q->put_off, state_link)
		if (other->sequence < work->sequence && holds_back_locks(other))
			break;
	if (other)
		wrep_work_put_off(work, LOCK_RETRY_MS);
	else if (must_yield(q, work))
		wrep_work_yield(work);
	pthread_mutex_unlock(&q->lock);
	return work->again_ms || work->yields;
}

bool wrep_queue_holds_up_request(struct wrep_queue *q, const struct wrep_work *work)
{
	bool found;

	pthread_mutex_lock(&q->lock);
	/* Only a barrier makes a commit of this node wait for another database. */
	found = (q->awaited_count || !TAILQ_EMPTY(&q->barriers)) && holds_up(q, work, is_request);
	pthread_mutex_unlock(&q->lock);
	return found;
}

bool wrep_queue_holds_up_names(struct wrep_queue *q, uint64_t id)
{
	struct wrep_lane *lane;
	bool found;

	pthread_mutex_lock(&q->lock);
	HASH_FIND(hh, q->lanes, &id, sizeof id, lane);
	found = lane && holds_up(q, TAILQ_FIRST(&lane->places)->work, is_about_names);
	pthread_mutex_unlock(&q->lock);
	return found;
}

static bool is_change(const struct wrep_work *work)
{
	return work->index && !work->ops->record;
}

bool wrep_queue_holds_up_change(struct wrep_queue *q, const struct wrep_work *work)
{
	LOCK_SCOPE(q->lock);

	return is_change(work) || holds_up(q, work, is_change);
}

void wrep_queue_lighten(struct wrep_queue *q, struct wrep_work *work)
{
	bool room;

	rlog_buf_unref(work->buf);
	work->buf = NULL;
	pthread_mutex_lock(&q->lock);
	assert(q->bytes >= work->bytes);
	q->bytes -= work->bytes;
	work->bytes = 0;
	work->needs_log = false;
	room = q->was_full;
	q->was_full = false;
	pthread_mutex_unlock(&q->lock);
	if (room)
		q->room(q->ctx);
}
