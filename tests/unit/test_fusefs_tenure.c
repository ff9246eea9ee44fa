/* Who gets the lead when: the rules alone, with the test's clock. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "daemon/leadership/leadership.h"

enum { NOW = 1000000, ONE = 1, TWO = 2, TRIES_MS = 100 };

static struct fsd_asker asker(uint64_t node, uint64_t since_ms, unsigned attempts)
{
	return (struct fsd_asker){.node = node,
				  .since_ms = since_ms,
				  .asked_ms = NOW,
				  .pause_ms = TRIES_MS,
				  .attempts = attempts};
}

/* Who gets it at that time; 0: nobody. */
static uint64_t who(const struct fsd_tenure *t, const struct fsd_asker *askers, unsigned count,
		    uint64_t now)
{
	const struct fsd_verdict v = fsd_tenure_judge(t, askers, count, now);

	return v.to ? v.to->node : 0;
}

/* How long after `from` somebody gets it, asking again whenever the rules say. */
static uint64_t given_after(const struct fsd_tenure *t, const struct fsd_asker *askers,
			    unsigned count, uint64_t from)
{
	uint64_t now = from;

	for (;;) {
		const struct fsd_verdict v = fsd_tenure_judge(t, askers, count, now);

		if (v.to)
			return now - from;
		assert_true(v.until_ms > now); /* it gets on */
		assert_true(v.until_ms != FSD_NEVER);
		now = v.until_ms;
	}
}

static void lead_that_nobody_uses_goes_at_the_first_attempt(void **state)
{
	const struct fsd_tenure never = {.since_ms = NOW - 60000};
	const struct fsd_tenure long_ago = {.since_ms = NOW - 60000, .wrote_ms = NOW - 5000};
	const struct fsd_asker one = asker(ONE, NOW, 1);

	assert_int_equal(who(&never, &one, 1, NOW), ONE);
	assert_int_equal(who(&long_ago, &one, 1, NOW), ONE);
	assert_int_equal(who(&never, NULL, 0, NOW), 0);
}

static void lead_in_use_does_not_go_for_a_single_attempt(void **state)
{
	const struct fsd_tenure t = {.since_ms = NOW - 60000, .wrote_ms = NOW - 1};
	struct fsd_asker all[] = {asker(ONE, NOW - 900, 1), asker(TWO, NOW - 10, 2)};

	assert_int_equal(who(&t, all, 1, NOW), 0);
	assert_int_equal(who(&t, all, 2, NOW), TWO);
	all[0].attempts = 2;
	assert_int_equal(who(&t, all, 2, NOW), ONE); /* who has waited longest */
}

static void new_leader_keeps_what_it_uses_for_a_moment(void **state)
{
	struct fsd_tenure t = {.since_ms = NOW, .wrote_ms = NOW + 240};
	const struct fsd_asker all[] = {asker(ONE, NOW, 9), asker(TWO, NOW, 9), asker(3, NOW, 9),
					asker(4, NOW, 9)};

	assert_int_equal(given_after(&t, all, 1, NOW + 241), 9);
	t.wrote_ms = NOW + 100;
	assert_int_equal(given_after(&t, all, 1, NOW + 101), 149); /* 250 in all */
	assert_int_equal(given_after(&t, all, 4, NOW + 101), 24);  /* 125 where four want it */
	t.wrote_ms = NOW + 2;					   /* and rests since */
	assert_int_equal(given_after(&t, all, 1, NOW + 40), 10);
}

static void slow_move_pays_before_the_next_one(void **state)
{
	const struct fsd_tenure t = {.since_ms = NOW, .wrote_ms = NOW + 100, .move_ms = 150};
	const struct fsd_tenure slower = {.since_ms = NOW, .wrote_ms = NOW + 100, .move_ms = 5000};
	const struct fsd_asker one = asker(ONE, NOW, 9);

	assert_int_equal(given_after(&t, &one, 1, NOW + 101), 600 - 101);
	assert_int_equal(given_after(&slower, &one, 1, NOW + 101), 1000 - 101);
}

static void lead_waits_for_the_program_that_it_came_for(void **state)
{
	struct fsd_tenure t = {.since_ms = NOW,
			       .wrote_ms = NOW - 3000,
			       .expects_until_ms = NOW + TRIES_MS};
	const struct fsd_asker one = asker(ONE, NOW, 9);

	assert_int_equal(given_after(&t, &one, 1, NOW + 1), 149); /* it may have tried just before */
	t.expects_until_ms = NOW + 1250;
	assert_int_equal(given_after(&t, &one, 1, NOW + 1), 1249);
	t.wrote_ms = NOW + 10; /* it came: its turn is as anybody's */
	assert_int_equal(given_after(&t, &one, 1, NOW + 11), 250 - 11);
}

/* Another program of that node was faster. */
static void lead_that_came_for_one_program_waits_for_it_though_another_writes(void **state)
{
	struct fsd_tenure t = {.since_ms = NOW, .wrote_ms = NOW + 1, .expects_until_ms = NOW + 140};
	const struct fsd_asker one = asker(ONE, NOW, 9);

	assert_int_equal(given_after(&t, &one, 1, NOW + 60), 90);
	t.expects_until_ms = NOW + 1250; /* it sleeps whole seconds: others do not wait for that */
	assert_int_equal(given_after(&t, &one, 1, NOW + 60), 90);
}

/* SQLite's busy handler sleeps for 100 ms at most; some sleep whole seconds. */
static void program_that_sleeps_long_has_the_lead_when_it_wakes(void **state)
{
	struct fsd_tenure t = {.since_ms = NOW - 60000, .wrote_ms = NOW - 1};
	struct fsd_asker one = asker(ONE, NOW - 1000, 2);
	const uint64_t wakes = NOW + 1000;

	one.pause_ms = 1000 + FSD_LATER_MS;
	for (uint64_t now = NOW; now < wakes - 150; now += 50) {
		t.wrote_ms = now - 1;
		assert_int_equal(who(&t, &one, 1, now), 0);
	}
	assert_int_equal(who(&t, &one, 1, wakes - 150), ONE);
	one.attempts = FSD_WAITS;
	assert_int_equal(who(&t, &one, 1, NOW), ONE);
	one.attempts = 2;
	t.wrote_ms = NOW - 5000; /* nobody else needs it */
	assert_int_equal(who(&t, &one, 1, NOW), ONE);
}

static void pinned_lead_stays_whoever_asks(void **state)
{
	const struct fsd_tenure t = {.since_ms = NOW - 60000, .pinned_until_ms = NOW + 7000};
	const struct fsd_asker one = asker(ONE, NOW, 9);

	assert_int_equal(fsd_tenure_judge(&t, &one, 1, NOW).answer, FSD_ANSWER_PINNED);
	assert_int_equal(given_after(&t, &one, 1, NOW), 7000);
}

/* A transaction that does not end: attempts get rarer, and take no more than a part of the time. */
static void open_transaction_is_asked_about_ever_more_rarely(void **state)
{
	struct fsd_tenure t = {.since_ms = NOW - 60000, .wrote_ms = NOW - 5000};
	const struct fsd_asker one = asker(ONE, NOW, 9);
	uint64_t now = NOW, tried_ms = 0, last_pause = 0;

	while (now < NOW + 60000) {
		const unsigned patience = fsd_tenure_patience(NOW, now);
		uint64_t pause;

		assert_int_equal(who(&t, &one, 1, now), ONE);
		now += patience;
		tried_ms += patience;
		fsd_tenure_busy(&t, NOW, now);
		assert_int_equal(fsd_tenure_judge(&t, &one, 1, now).answer, FSD_ANSWER_TRANSACTION);
		pause = given_after(&t, &one, 1, now);
		assert_true(pause >= last_pause && pause <= 250);
		last_pause = pause;
		now += pause;
	}
	assert_true(tried_ms < 60000 / 3);
}

static void node_that_asks_no_more_is_forgotten(void **state)
{
	struct fsd_asker all[] = {asker(ONE, NOW, 1), asker(TWO, NOW, 1)};

	all[1].asked_ms = NOW + 1000;
	assert_int_equal(fsd_askers_prune(all, 2, NOW + TRIES_MS), 2);
	assert_int_equal(fsd_askers_prune(all, 2, NOW + 1000), 1);
	assert_int_equal(all[0].node, TWO);
	assert_int_equal(fsd_askers_prune(all, 1, NOW + 3000), 0);
}

/* It cannot be reached, for instance, but asks all the time. */
static void node_that_does_not_take_over_holds_up_no_other(void **state)
{
	const struct fsd_tenure t = {.since_ms = NOW - 60000};
	struct fsd_asker all[] = {asker(ONE, NOW - 900, 9), asker(TWO, NOW - 10, 9)};

	assert_int_equal(who(&t, all, 2, NOW), ONE);
	all[0].not_before_ms = NOW + 1000;
	assert_int_equal(who(&t, all, 2, NOW), TWO);
	assert_int_equal(given_after(&t, all, 1, NOW), 1000);
}

/* Nodes that all write without a pause: each has its turn, and none waits for long. */
static void nobody_starves(void **state)
{
	enum { NODES = 5, MOVE_MS = 15 };
	struct fsd_asker askers[NODES];
	uint64_t now = NOW, since[NODES], longest = 0, had[NODES] = {0};
	unsigned leader = 0;

	for (unsigned i = 0; i < NODES; i++)
		since[i] = NOW;
	while (now < NOW + 60000) {
		struct fsd_tenure t = {.since_ms = now, .move_ms = MOVE_MS};
		struct fsd_verdict v = {0};
		unsigned count = 0;

		if (now - since[leader] > longest)
			longest = now - since[leader];
		for (unsigned i = 0; i < NODES; i++)
			if (i != leader)
				askers[count++] = asker(i, since[i], 9);
		while (!v.to) {
			t.wrote_ms = ++now;
			had[leader]++;
			v = fsd_tenure_judge(&t, askers, count, now);
		}
		since[leader] = now;
		leader = (unsigned)v.to->node;
		now += MOVE_MS;
	}
	assert_true(longest < 1000);
	for (unsigned i = 0; i < NODES; i++)
		assert_true(had[i] > 60000 / NODES / 2);
}

static void each_answer_has_its_words(void **state)
{
	for (int i = 0; i < FSD_ANSWERS; i++)
		assert_non_null(fsd_answer_words((enum fsd_answer)i));
	assert_non_null(fsd_answer_words((enum fsd_answer)4711)); /* of a later version */
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(lead_that_nobody_uses_goes_at_the_first_attempt),
		cmocka_unit_test(lead_in_use_does_not_go_for_a_single_attempt),
		cmocka_unit_test(new_leader_keeps_what_it_uses_for_a_moment),
		cmocka_unit_test(slow_move_pays_before_the_next_one),
		cmocka_unit_test(lead_waits_for_the_program_that_it_came_for),
		cmocka_unit_test(lead_that_came_for_one_program_waits_for_it_though_another_writes),
		cmocka_unit_test(program_that_sleeps_long_has_the_lead_when_it_wakes),
		cmocka_unit_test(pinned_lead_stays_whoever_asks),
		cmocka_unit_test(open_transaction_is_asked_about_ever_more_rarely),
		cmocka_unit_test(node_that_asks_no_more_is_forgotten),
		cmocka_unit_test(node_that_does_not_take_over_holds_up_no_other),
		cmocka_unit_test(nobody_starves),
		cmocka_unit_test(each_answer_has_its_words),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
