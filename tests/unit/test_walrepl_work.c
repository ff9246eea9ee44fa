/* The work queue: lanes, barriers, sweeps, what is put off, what overtakes, and its end. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include "../rig/soak.h"
#include "base/work.h"
#include "raftlog.h"

#define ALL UINT64_MAX
#define SWEEP (UINT64_MAX - 1)
#define HOUR_MS 3600000u

struct toy {
	struct wrep_work work; /* first */
	unsigned number;
	bool may_overtake, retired;
};

static unsigned released, rooms;

static void release(struct wrep_work *work)
{
	released++;
}

static bool overtakes(const struct wrep_work *work)
{
	return ((const struct toy *)work)->may_overtake;
}

static void retire(struct wrep_work *work)
{
	((struct toy *)work)->retired = true;
}

static const struct wrep_work_ops plain = {.name = "plain", .release = release, .retire = retire},
				  quick = {.name = "quick",
					   .release = release,
					   .overtakes = overtakes},
				  uncounted = {.name = "uncounted",
					       .release = release,
					       .is_no_progress = true};

static void room(void *ctx)
{
	(void)ctx;
	rooms++;
}

static struct wrep_queue *new_queue(void)
{
	struct wrep_queue *q = wrep_queue_new(room, NULL);

	assert_non_null(q);
	released = rooms = 0;
	return q;
}

static struct toy *new_toy(unsigned number, const struct wrep_work_ops *ops)
{
	struct toy *t = wrep_work_make(sizeof(*t), ops);

	t->number = number;
	return t;
}

/* About those lanes, up to the first 0. */
static struct toy *push(struct wrep_queue *q, unsigned number, uint64_t a, uint64_t b)
{
	struct toy *t = new_toy(number, &plain);

	if (a == ALL)
		wrep_work_is_about_all(&t->work);
	else if (a == SWEEP)
		wrep_work_is_sweep(&t->work);
	else if (a)
		wrep_work_is_about(&t->work, a);
	if (b)
		wrep_work_is_about(&t->work, b);
	wrep_queue_push(q, &t->work);
	return t;
}

static struct wrep_work *take(struct wrep_queue *q, unsigned expected)
{
	struct wrep_work *work = wrep_queue_next(q, 0);

	assert_non_null(work);
	assert_int_equal(((struct toy *)work)->number, expected);
	return work;
}

static void assert_none(struct wrep_queue *q)
{
	assert_null(wrep_queue_next(q, 0));
}

static void drain(struct wrep_queue *q)
{
	struct wrep_work *work;

	while ((work = wrep_queue_next(q, 0)))
		wrep_queue_done(q, work);
}

static void end(struct wrep_queue *q)
{
	drain(q);
	wrep_queue_free(q);
}

static void push_awaited(struct wrep_queue *q, uint64_t lane)
{
	struct toy *t = new_toy(0, &plain);

	t->work.is_awaited = true;
	wrep_work_is_about(&t->work, lane);
	wrep_queue_push(q, &t->work);
}

static void request_is_held_up_through_the_lanes_between(void **state)
{
	struct wrep_queue *q = new_queue();
	const struct toy *a = push(q, 1, 7, 0), *b = push(q, 2, 10, 0);

	push_awaited(q, 8); /* before its lane is tied to the first */
	push(q, 3, 7, 8);
	push(q, 4, 8, 9);
	assert_false(wrep_queue_holds_up_request(q, &a->work));
	push_awaited(q, 9);
	assert_true(wrep_queue_holds_up_request(q, &a->work));
	assert_false(wrep_queue_holds_up_request(q, &b->work));
	push(q, 5, ALL, 0);
	assert_false(wrep_queue_holds_up_request(q, &b->work));
	push_awaited(q, 11);
	assert_true(wrep_queue_holds_up_request(q, &b->work));
	end(q);
}

static void own_commit_is_held_up_through_a_barrier(void **state)
{
	static const struct wrep_work_ops own = {
		.name = "own", .release = release, .is_own_commit = true};
	struct wrep_queue *q = new_queue();
	const struct toy *a = push(q, 1, 7, 0);
	struct toy *commit = new_toy(3, &own);

	push(q, 2, ALL, 0);
	assert_false(wrep_queue_holds_up_request(q, &a->work));
	wrep_work_is_about(&commit->work, 8);
	wrep_queue_push(q, &commit->work);
	assert_true(wrep_queue_holds_up_request(q, &a->work));
	end(q);
}

static void lane_keeps_its_order(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *work;

	push(q, 1, 7, 0);
	push(q, 2, 7, 0);
	work = take(q, 1);
	assert_none(q);
	wrep_queue_done(q, work);
	wrep_queue_done(q, take(q, 2));
	assert_int_equal(released, 2);
	end(q);
}

static void lanes_do_not_wait_for_each_other(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *a, *b;

	push(q, 1, 7, 0);
	push(q, 2, 7, 0);
	push(q, 3, 8, 0);
	push(q, 4, 0, 0); /* about nothing */
	a = take(q, 1);
	b = take(q, 3);
	wrep_queue_done(q, take(q, 4));
	wrep_queue_done(q, b);
	assert_none(q);
	wrep_queue_done(q, a);
	wrep_queue_done(q, take(q, 2));
	end(q);
}

static void barrier_waits_for_its_lanes_and_holds_them(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *a, *b;

	push(q, 1, 7, 0);
	push(q, 2, 8, 0);
	push(q, 3, 7, 8);
	push(q, 4, 8, 0);
	push(q, 5, 9, 0);
	a = take(q, 1);
	b = take(q, 2);
	wrep_queue_done(q, take(q, 5));
	wrep_queue_done(q, a);
	assert_none(q);
	wrep_queue_done(q, b);
	a = take(q, 3);
	assert_none(q);
	wrep_queue_done(q, a);
	wrep_queue_done(q, take(q, 4));
	end(q);
}

static void lane_named_twice_counts_once(void **state)
{
	struct wrep_queue *q = new_queue();

	push(q, 1, 7, 7);
	push(q, 2, 7, 7);
	wrep_queue_done(q, take(q, 1));
	wrep_queue_done(q, take(q, 2));
	end(q);
}

static void work_about_all_waits_for_all_and_holds_all(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *a, *b;

	push(q, 1, 7, 0);
	push(q, 2, 8, 0);
	push(q, 3, ALL, 0);
	push(q, 4, 9, 0);
	push(q, 5, ALL, 0);
	b = take(q, 1);
	a = take(q, 2);
	wrep_queue_done(q, a);
	assert_none(q);
	wrep_queue_done(q, b);
	a = take(q, 3);
	assert_none(q);
	wrep_queue_done(q, a);
	a = take(q, 4);
	assert_none(q);
	wrep_queue_done(q, a);
	wrep_queue_done(q, take(q, 5));
	end(q);
}

static void lanes_go_in_the_order_of_the_pushes(void **state)
{
	struct wrep_queue *q = new_queue();

	push(q, 1, 7, 0);
	push(q, 2, 8, 0);
	push(q, 3, 7, 0);
	push(q, 4, 0, 0);
	for (unsigned i = 1; i <= 4; i++)
		wrep_queue_done(q, take(q, i));
	end(q);
}

static void put_off(struct wrep_queue *q, struct wrep_work *work, unsigned ms)
{
	wrep_work_put_off(work, ms);
	wrep_queue_done(q, work);
}

static void work_put_off_holds_back_its_lanes_alone(void **state)
{
	struct wrep_queue *q = new_queue();

	push(q, 1, 7, 0);
	push(q, 2, 7, 0);
	push(q, 3, 7, 8);
	push(q, 4, 8, 0);
	push(q, 5, 9, 0);
	put_off(q, take(q, 1), HOUR_MS);
	wrep_queue_done(q, take(q, 5));
	assert_none(q);
	assert_int_equal(released, 1);
	wrep_queue_close(q);
	for (unsigned i = 1; i <= 4; i++)
		wrep_queue_done(q, take(q, i));
	end(q);
}

static void work_put_off_comes_again_by_itself(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *work = &push(q, 1, 7, 0)->work;

	push(q, 2, 7, 0);
	put_off(q, take(q, 1), 20);
	assert_ptr_equal(wrep_queue_next(q, -1), work);
	wrep_queue_done(q, work);
	wrep_queue_done(q, take(q, 2));
	end(q);
}

static void sweep_passes_what_is_put_off_and_what_that_holds_back(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *work;

	push(q, 1, 7, 0);
	push(q, 2, 7, 0);
	push(q, 3, 8, 0);
	push(q, 4, SWEEP, 0);
	push(q, 5, 9, 0);
	put_off(q, take(q, 1), HOUR_MS);
	work = take(q, 3);
	wrep_queue_done(q, take(q, 5)); /* the sweep waits for 3, and holds nothing back */
	assert_none(q);
	wrep_queue_done(q, work);
	wrep_queue_done(q, take(q, 4));
	assert_none(q);
	wrep_queue_close(q);
	wrep_queue_done(q, take(q, 1));
	wrep_queue_done(q, take(q, 2));
	end(q);
}

static void work_that_yields_lets_other_lanes_pass_and_counts_as_running(void **state)
{
	struct wrep_queue *q = new_queue();
	struct toy *open = new_toy(2, &quick);
	struct wrep_work *work;

	push(q, 1, 7, 0);
	open->may_overtake = true;
	wrep_work_is_about(&open->work, 7);
	wrep_queue_push(q, &open->work);
	push(q, 3, SWEEP, 0);
	push(q, 4, 8, 0);
	work = take(q, 1);
	wrep_work_yield(work);
	wrep_queue_done(q, work);
	assert_false(wrep_queue_has_put_off(q));
	push(q, 5, 9, 0); /* too late for this turn */
	wrep_queue_done(q, take(q, 4));
	wrep_work_yield(take(q, 1));
	wrep_queue_done(q, work);
	wrep_queue_done(q, take(q, 5));
	wrep_queue_done(q, take(q, 1));
	wrep_queue_done(q, take(q, 2));
	wrep_queue_done(q, take(q, 3));
	end(q);
}

static void try_lock(struct wrep_queue *q, unsigned number, bool is_delayed)
{
	struct wrep_work *work = take(q, number);

	work->grants_lock = true;
	assert_int_equal(wrep_queue_delay_lock(q, work), is_delayed);
	wrep_queue_done(q, work);
}

static void lock_passes_only_polls_and_what_waits_for_sqlite(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *work;

	push(q, 1, 0, 0);
	push(q, 2, 7, 0);
	push(q, 3, 7, 0);
	push(q, 4, SWEEP, 0);
	push(q, 5, 8, 0);
	push(q, 6, SWEEP, 0);
	put_off(q, take(q, 1), HOUR_MS);
	work = take(q, 2);
	work->waits_for_sqlite = true;
	put_off(q, work, HOUR_MS);
	try_lock(q, 4, false);
	put_off(q, take(q, 5), HOUR_MS);
	try_lock(q, 6, true);
	wrep_queue_close(q);
	drain(q);
	end(q);
}

static void lock_waits_for_all_slices_and_what_is_behind_them(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *work;

	push(q, 1, 7, 0);
	push(q, 2, 7, 0);
	push(q, 3, 8, 0);
	work = take(q, 1);
	wrep_work_yield(work);
	wrep_queue_done(q, work);
	try_lock(q, 3, true);
	wrep_queue_done(q, take(q, 1));
	wrep_queue_done(q, take(q, 2));
	try_lock(q, 3, false);
	end(q);
}

static void yield_visibly(struct wrep_queue *q, unsigned number)
{
	struct wrep_work *work = take(q, number);

	work->is_visible = true;
	wrep_work_yield(work);
	wrep_queue_done(q, work);
}

static void lock_passes_visible_slices_unless_an_entry_is_behind_them(void **state)
{
	struct wrep_queue *q = new_queue();
	struct toy *commit = new_toy(3, &plain);

	push(q, 1, 7, 0);
	push(q, 2, 8, 0);
	yield_visibly(q, 1);
	try_lock(q, 2, false);
	wrep_work_carries_out(&commit->work, 1, NULL);
	wrep_work_is_about(&commit->work, 7);
	wrep_queue_push(q, &commit->work);
	push(q, 4, 8, 0);
	yield_visibly(q, 1);
	try_lock(q, 4, true);
	wrep_queue_close(q);
	drain(q);
	end(q);
}

static bool keeps_out_all_but_one(const struct wrep_work *work, pid_t tid)
{
	return tid != 1;
}

/* A large file is in its slices, and work 2 waits behind it, in a second lane too unless that is 0. */
static void try_lock_beside_slices(pid_t holder, uint64_t second_lane, bool is_delayed)
{
	static const struct wrep_work_ops large = {.name = "large",
						   .keeps_out = keeps_out_all_but_one};
	struct wrep_queue *q = new_queue();
	struct wrep_work *work = &new_toy(1, &large)->work;

	wrep_work_is_about(work, 7);
	wrep_queue_push(q, work);
	push(q, 2, 7, second_lane);
	push(q, 3, 8, 0)->work.holder = holder;
	assert_false(wrep_queue_has_sliced(q, HOUR_MS));
	wrep_work_yield(take(q, 1));
	wrep_queue_done(q, work);
	assert_true(wrep_queue_has_sliced(q, HOUR_MS));
	assert_int_equal(wrep_queue_done_count(q), 1);
	try_lock(q, 3, is_delayed);
	assert_int_equal(wrep_queue_done_count(q), is_delayed ? 1 : 2);
	wrep_queue_close(q);
	drain(q);
	end(q);
}

static void lock_passes_slices_that_keep_its_holder_out_of_one_file(void **state)
{
	try_lock_beside_slices(2, 0, false);
	try_lock_beside_slices(1, 0, true);
	try_lock_beside_slices(2, 9, true);
}

static void sweep_does_not_pass_a_work_about_everything(void **state)
{
	struct wrep_queue *q = new_queue();

	push(q, 1, 7, 0);
	push(q, 2, ALL, 0);
	push(q, 3, SWEEP, 0);
	put_off(q, take(q, 1), HOUR_MS);
	assert_none(q);
	wrep_queue_close(q);
	for (unsigned i = 1; i <= 3; i++)
		wrep_queue_done(q, take(q, i));
	end(q);
}

static void oldest_entry_is_the_first_not_carried_out(void **state)
{
	struct wrep_queue *q = new_queue();

	assert_int_equal(wrep_queue_oldest_entry(q), 0);
	for (unsigned i = 1; i <= 4; i++) {
		struct toy *t = new_toy(i, &plain);

		t->work.index = i == 1 ? 0 : 10 * i;
		wrep_work_is_about(&t->work, i == 4 ? 7 : i);
		wrep_queue_push(q, &t->work);
	}
	assert_int_equal(wrep_queue_oldest_entry(q), 20);
	wrep_queue_done(q, take(q, 1));
	put_off(q, take(q, 2), HOUR_MS);
	wrep_queue_done(q, take(q, 3));
	assert_int_equal(wrep_queue_oldest_entry(q), 20);
	wrep_queue_close(q);
	wrep_queue_done(q, take(q, 2));
	assert_int_equal(wrep_queue_oldest_entry(q), 40);
	end(q);
}

/* What is recorded beside the log needs the log no more, but is not in the files. */
static void undone_entry_is_one_that_is_recorded_too(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *first;

	assert_int_equal(wrep_queue_undone_entry(q), 0);
	for (unsigned i = 1; i <= 2; i++) {
		struct toy *t = new_toy(i, &plain);

		t->work.index = 10 * i;
		wrep_work_is_about(&t->work, i);
		wrep_queue_push(q, &t->work);
	}
	first = take(q, 1);
	wrep_queue_lighten(q, first);
	put_off(q, first, HOUR_MS);
	assert_int_equal(wrep_queue_oldest_entry(q), 20);
	assert_int_equal(wrep_queue_undone_entry(q), 10);
	wrep_queue_close(q);
	wrep_queue_done(q, take(q, 1));
	assert_int_equal(wrep_queue_undone_entry(q), 20);
	wrep_queue_done(q, take(q, 2));
	assert_int_equal(wrep_queue_undone_entry(q), 0);
	end(q);
}

static struct toy *push_quick(struct wrep_queue *q, unsigned number, bool may_overtake)
{
	struct toy *t = new_toy(number, &quick);

	t->may_overtake = may_overtake;
	wrep_work_is_about(&t->work, 7);
	wrep_queue_push(q, &t->work);
	return t;
}

static void overtaking_goes_past_what_is_put_off(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *work;
	struct toy *later;

	push(q, 1, 7, 0);
	push(q, 2, 7, 0);
	push_quick(q, 3, true);
	later = push_quick(q, 4, false);
	push_quick(q, 5, true);
	work = take(q, 1);
	assert_none(q); /* what runs is not gone past */
	put_off(q, work, HOUR_MS);
	work = take(q, 3);
	assert_true(work->amid);
	wrep_queue_done(q, work);
	wrep_queue_done(q, take(q, 5));
	assert_none(q);
	later->may_overtake = true;
	wrep_queue_done(q, take(q, 4));
	assert_none(q);
	wrep_queue_close(q);
	wrep_queue_done(q, take(q, 1));
	wrep_queue_done(q, take(q, 2));
	end(q);
}

static void overtaking_goes_past_a_barrier_that_is_kept_waiting(void **state)
{
	struct wrep_queue *q = new_queue();

	push(q, 1, 8, 0);
	push(q, 2, ALL, 0);
	push_quick(q, 3, true);
	put_off(q, take(q, 1), HOUR_MS);
	wrep_queue_done(q, take(q, 3));
	assert_none(q);
	wrep_queue_close(q);
	end(q);
}

static void what_may_overtake_has_its_turn_nevertheless(void **state)
{
	struct wrep_queue *q = new_queue();
	struct wrep_work *work;

	push(q, 1, 7, 0);
	push(q, 2, 8, 0);
	push_quick(q, 3, true);
	wrep_queue_done(q, take(q, 1));
	put_off(q, take(q, 2), HOUR_MS); /* in another lane */
	work = take(q, 3);
	assert_false(work->amid);
	wrep_queue_close(q);
	wrep_queue_done(q, work);
	end(q);
}

static void fetch_retires_what_is_queued(void **state)
{
	struct wrep_queue *q = new_queue();
	struct toy *fetch = push(q, 1, ALL, 0), *behind = push(q, 2, 7, 0);
	struct wrep_work *work = take(q, 1);

	push_quick(q, 3, false); /* has no `retire` */
	assert_true(wrep_queue_holds(q, "quick"));
	assert_false(wrep_queue_holds(q, "uncounted"));
	wrep_queue_retire(q);
	assert_false(fetch->retired);
	assert_true(behind->retired);
	wrep_queue_done(q, work);
	end(q);
	assert_int_equal(released, 3);
}

static void push_large(struct wrep_queue *q, size_t bytes)
{
	struct toy *t = new_toy(0, &plain);

	t->work.buf = rlog_buf_new(bytes);
	wrep_work_is_about(&t->work, 7);
	wrep_queue_push(q, &t->work);
}

static void full_queue_tells_of_room_once(void **state)
{
	struct wrep_queue *q = new_queue();

	push_large(q, 1);
	push_large(q, WREP_QUEUE_BYTES_MAX);
	push_large(q, 1);
	assert_true(wrep_queue_is_full(q));
	put_off(q, wrep_queue_next(q, 0), 1);
	assert_int_equal(rooms, 0);
	wrep_queue_done(q, wrep_queue_next(q, -1));
	assert_int_equal(rooms, 1);
	assert_true(wrep_queue_is_full(q)); /* one byte more than may be */
	wrep_queue_done(q, wrep_queue_next(q, 0));
	assert_int_equal(rooms, 2);
	assert_false(wrep_queue_is_full(q));
	wrep_queue_done(q, wrep_queue_next(q, 0));
	assert_int_equal(rooms, 2);
	end(q);
}

static void closed_queue_gives_out_what_is_left(void **state)
{
	struct wrep_queue *q = new_queue();

	push_large(q, 2 * (size_t)WREP_QUEUE_BYTES_MAX);
	assert_true(wrep_queue_is_full(q));
	assert_false(wrep_queue_is_closed(q));
	wrep_queue_close(q);
	assert_true(wrep_queue_is_closed(q));
	assert_false(wrep_queue_is_full(q)); /* what ends now is to be delivered */
	wrep_queue_done(q, wrep_queue_next(q, -1));
	assert_null(wrep_queue_next(q, -1));
	push(q, 1, 7, 0);
	wrep_queue_done(q, take(q, 1));
	assert_null(wrep_queue_next(q, -1));
	wrep_queue_free(q);
}

static void done_count_is_of_what_is_progress(void **state)
{
	struct wrep_queue *q = new_queue();

	push(q, 1, 7, 0);
	wrep_queue_push(q, &new_toy(2, &uncounted)->work);
	drain(q);
	assert_int_equal(wrep_queue_done_count(q), 1);
	end(q);
}

static void work_in_no_queue_is_dropped(void **state)
{
	struct toy *t = new_toy(1, &plain);

	released = 0;
	wrep_work_is_about(&t->work, 7);
	wrep_work_drop(&t->work);
	wrep_work_drop(NULL);
	assert_int_equal(released, 1);
}

static void *push_soon(void *q)
{
	nanosleep(&(struct timespec){.tv_nsec = 20000000}, NULL);
	push(q, 1, 7, 0);
	return NULL;
}

static void next_waits_for_work(void **state)
{
	struct wrep_queue *q = new_queue();
	pthread_t thread;

	assert_null(wrep_queue_next(q, 5));
	assert_int_equal(pthread_create(&thread, NULL, push_soon, q), 0);
	wrep_queue_done(q, wrep_queue_next(q, -1));
	pthread_join(thread, NULL);
	end(q);
}

static void many_lanes_come_and_go(void **state)
{
	struct wrep_queue *q = new_queue();

	for (unsigned round = 0; round < 2; round++) {
		for (unsigned i = 1; i <= 5000; i++)
			push(q, i, (uint64_t)i << 16 | i, 0);
		for (unsigned i = 1; i <= 5000; i++)
			wrep_queue_done(q, take(q, i));
		assert_none(q);
	}
	end(q);
}

/* ---- against a model ------------------------------------------------------------------------------ */

#define STEPS 1000
#define LANES 6
#define LIVE 40

/* A work as the model knows it, in the order of the pushes. */
struct known {
	unsigned number;
	uint64_t lanes; /* a bit each; or ALL, or SWEEP */
	struct wrep_work *running;
	bool put_off; /* until the end */
};

struct model {
	struct known known[LIVE];
	unsigned count, next;
	uint64_t random;
};

static unsigned draw(struct model *m, unsigned below)
{
	m->random = m->random * 6364136223846793005u + 1442695040888963407u;
	return (unsigned)(m->random >> 33) % below;
}

static bool holds_back(const struct known *before, const struct known *k)
{
	if (before->lanes == ALL || k->lanes == ALL)
		return true;
	return before->lanes != SWEEP && before->lanes & k->lanes;
}

static bool model_allows(const struct model *m, unsigned at)
{
	const struct known *k = &m->known[at];

	if (k->running || k->put_off)
		return false;
	for (unsigned i = 0; i < at; i++) {
		const struct known *before = &m->known[i];

		if (k->lanes != SWEEP
			    ? holds_back(before, k)
			    : before->lanes == ALL || before->running || model_allows(m, i))
			return false;
	}
	return true;
}

static void model_push(struct model *m, struct wrep_queue *q)
{
	struct known *k = &m->known[m->count++];
	struct toy *t = new_toy(++m->next, &plain);
	unsigned n = draw(m, 9);

	*k = (struct known){.number = t->number};
	if (n == 0) {
		k->lanes = ALL;
		wrep_work_is_about_all(&t->work);
	} else if (n == 8) {
		k->lanes = SWEEP;
		wrep_work_is_sweep(&t->work);
	}
	for (unsigned i = 0; n && n < 8 && i < (n < 6 ? 1 : n); i++) {
		unsigned lane = draw(m, LANES);

		k->lanes |= (uint64_t)1 << lane;
		wrep_work_is_about(&t->work, lane);
	}
	wrep_queue_push(q, &t->work);
}

static void model_take(struct model *m, struct wrep_queue *q)
{
	struct wrep_work *work = wrep_queue_next(q, 0);
	unsigned at = 0;

	while (at < m->count && !model_allows(m, at))
		at++;
	if (at == m->count) {
		assert_null(work);
		return;
	}
	assert_non_null(work);
	assert_int_equal(((struct toy *)work)->number, m->known[at].number);
	m->known[at].running = work;
}

static void model_remove(struct model *m, unsigned at)
{
	m->count--;
	memmove(&m->known[at], &m->known[at + 1], (m->count - at) * sizeof(m->known[0]));
}

/* One of those that run ends, or is put off. */
static void model_finish(struct model *m, struct wrep_queue *q)
{
	unsigned running = 0, pick;

	for (unsigned i = 0; i < m->count; i++)
		running += m->known[i].running != NULL;
	if (!running)
		return;
	pick = draw(m, running);
	for (unsigned i = 0; i < m->count; i++) {
		struct known *k = &m->known[i];

		if (!k->running || pick--)
			continue;
		k->put_off = k->lanes != ALL && k->lanes != SWEEP && !draw(m, 20);
		if (k->put_off)
			wrep_work_put_off(k->running, HOUR_MS);
		wrep_queue_done(q, k->running);
		k->running = NULL;
		if (!k->put_off)
			model_remove(m, i);
		return;
	}
}

/* Nobody waits any more: those that were put off come at once. */
static void model_close(struct model *m, struct wrep_queue *q)
{
	wrep_queue_close(q);
	while (m->count) {
		struct wrep_work *work = wrep_queue_next(q, 0);
		unsigned at = 0;

		assert_non_null(work);
		while (m->known[at].number != ((struct toy *)work)->number)
			assert_true(++at < m->count);
		assert_true(m->known[at].put_off || model_allows(m, at));
		wrep_queue_done(q, work);
		model_remove(m, at);
	}
}

static void random_works_begin_as_in_the_model(void **state)
{
	const char *given = getenv("SEED");
	const uint64_t usual = soaks() ? (uint64_t)time(NULL) : 1;
	const uint64_t seed = given ? strtoull(given, NULL, 0) : usual;

	print_message("# SEED=%llu\n", (unsigned long long)seed);
	for (int round = 0; round < 50; round++) {
		struct wrep_queue *q = new_queue();
		struct model m = {.random = seed + (unsigned)round};

		for (unsigned step = 0; step < STEPS; step++) {
			unsigned what = draw(&m, 3);

			if (what == 0 && m.count < LIVE)
				model_push(&m, q);
			else if (what == 1)
				model_take(&m, q);
			else
				model_finish(&m, q);
		}
		for (unsigned i = 0; i < LIVE; i++)
			model_finish(&m, q);
		model_close(&m, q);
		assert_int_equal(released, m.next);
		end(q);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(lane_keeps_its_order),
		cmocka_unit_test(work_that_yields_lets_other_lanes_pass_and_counts_as_running),
		cmocka_unit_test(lanes_do_not_wait_for_each_other),
		cmocka_unit_test(barrier_waits_for_its_lanes_and_holds_them),
		cmocka_unit_test(request_is_held_up_through_the_lanes_between),
		cmocka_unit_test(own_commit_is_held_up_through_a_barrier),
		cmocka_unit_test(lane_named_twice_counts_once),
		cmocka_unit_test(work_about_all_waits_for_all_and_holds_all),
		cmocka_unit_test(lanes_go_in_the_order_of_the_pushes),
		cmocka_unit_test(work_put_off_holds_back_its_lanes_alone),
		cmocka_unit_test(work_put_off_comes_again_by_itself),
		cmocka_unit_test(sweep_passes_what_is_put_off_and_what_that_holds_back),
		cmocka_unit_test(lock_passes_only_polls_and_what_waits_for_sqlite),
		cmocka_unit_test(lock_waits_for_all_slices_and_what_is_behind_them),
		cmocka_unit_test(lock_passes_visible_slices_unless_an_entry_is_behind_them),
		cmocka_unit_test(lock_passes_slices_that_keep_its_holder_out_of_one_file),
		cmocka_unit_test(sweep_does_not_pass_a_work_about_everything),
		cmocka_unit_test(oldest_entry_is_the_first_not_carried_out),
		cmocka_unit_test(overtaking_goes_past_what_is_put_off),
		cmocka_unit_test(overtaking_goes_past_a_barrier_that_is_kept_waiting),
		cmocka_unit_test(what_may_overtake_has_its_turn_nevertheless),
		cmocka_unit_test(fetch_retires_what_is_queued),
		cmocka_unit_test(full_queue_tells_of_room_once),
		cmocka_unit_test(closed_queue_gives_out_what_is_left),
		cmocka_unit_test(undone_entry_is_one_that_is_recorded_too),
		cmocka_unit_test(done_count_is_of_what_is_progress),
		cmocka_unit_test(work_in_no_queue_is_dropped),
		cmocka_unit_test(next_waits_for_work),
		cmocka_unit_test(many_lanes_come_and_go),
		cmocka_unit_test(random_works_begin_as_in_the_model),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
