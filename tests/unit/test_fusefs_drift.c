/* When leadership drifts to the node that commits most. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "daemon/drift.h"

enum { LEADER = 1, SECOND = 2, THIRD = 3, MANY = 20 };

static struct fsd_drift drift;
static struct rlog_status status;

/* A period passes in which the three members submit so many entries. */
static uint64_t period(uint64_t leader, uint64_t second, uint64_t third)
{
	status.members[0].submitted += leader;
	status.members[1].submitted += second;
	status.members[2].submitted += third;
	return fsd_drift_end_period(&drift, &status, drift.until_ms);
}

/* The counts that precede the first period are no part of it. */
static int set_up(void **state)
{
	drift = (struct fsd_drift){0};
	status = (struct rlog_status){.view.leader_id = LEADER,
				      .member_count = 3,
				      .members = {{.id = LEADER}, {.id = SECOND}, {.id = THIRD}}};
	return (int)period(0, 100000, 0);
}

static void clear_majority_that_lasts_gets_leadership(void **state)
{
	for (unsigned attempt = 0; attempt < 2; attempt++) {
		for (unsigned i = 1; i < FSD_DRIFT_PERIODS; i++)
			assert_int_equal(period(15, 75, 10), 0);
		assert_int_equal(period(15, 75, 10), SECOND);
	}
}

static void narrow_majority_trickle_and_busy_leader_move_nothing(void **state)
{
	for (unsigned i = 0; i < MANY; i++)
		assert_int_equal(period(16, 74, 10), 0);
	for (unsigned i = 0; i < MANY; i++)
		assert_int_equal(period(0, FSD_DRIFT_ENTRIES - 1, 0), 0);
	for (unsigned i = 0; i < MANY; i++)
		assert_int_equal(period(1000, 0, 0), 0);
}

static void bursts_and_turns_move_nothing(void **state)
{
	for (unsigned i = 1; i <= MANY; i++)
		assert_int_equal(period(0, i % FSD_DRIFT_PERIODS ? 100000 : 0, 0), 0);
	for (unsigned i = 1; i <= MANY; i++)
		assert_int_equal(i % 2 ? period(0, 0, 1000) : period(0, 1000, 0), 0);
}

static void count_that_starts_again_is_no_majority(void **state)
{
	for (unsigned i = 0; i < MANY; i++) {
		status.members[1].submitted -= 1000;
		assert_int_equal(period(0, 0, 0), 0);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(clear_majority_that_lasts_gets_leadership, set_up),
		cmocka_unit_test_setup(narrow_majority_trickle_and_busy_leader_move_nothing,
				       set_up),
		cmocka_unit_test_setup(bursts_and_turns_move_nothing, set_up),
		cmocka_unit_test_setup(count_that_starts_again_is_no_majority, set_up),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
