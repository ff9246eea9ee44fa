/* How requests in flight age, and when they count as stuck. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/admission.h"
#include "monitor/vitals.h"

static void requests_that_overlap_for_ever_do_not_age(void **state)
{
	unsigned ticket = fsd_inflight_begin(FSD_STAGE_HANDLER);

	for (int i = 0; i < 100; i++) {
		unsigned next;

		assert_int_equal(fsd_inflight_tick(FSD_STAGE_HANDLER), 0);
		next = fsd_inflight_begin(FSD_STAGE_HANDLER);
		fsd_inflight_end(FSD_STAGE_HANDLER, ticket);
		ticket = next;
	}
	fsd_inflight_end(FSD_STAGE_HANDLER, ticket);
}

static void request_that_stays_ages_among_others_until_it_ends(void **state)
{
	const unsigned ticket = fsd_inflight_begin(FSD_STAGE_PENDING);

	for (unsigned i = 0; i < 100; i++) {
		assert_int_equal(fsd_inflight_tick(FSD_STAGE_PENDING), i);
		assert_int_equal(fsd_inflight_tick(FSD_STAGE_HANDLER), 0);
		fsd_inflight_end(FSD_STAGE_PENDING, fsd_inflight_begin(FSD_STAGE_PENDING));
	}
	fsd_inflight_end(FSD_STAGE_PENDING, ticket);
	assert_int_equal(fsd_inflight_tick(FSD_STAGE_PENDING), 0);
}

static void handler_is_stuck_by_its_age_alone(void **state)
{
	assert_int_equal(fsd_stall_seconds(&(struct fsd_stall){.handler_s = 9}), 0);
	assert_int_equal(fsd_stall_seconds(&(struct fsd_stall){.handler_s = 10}), 10);
}

static void pending_request_of_an_idle_node_is_stuck(void **state)
{
	struct fsd_stall s = {.pending_s = 9,
			      .idle_s = 500,
			      .commit_timeout_s = 10,
			      .serves = true};

	assert_int_equal(fsd_stall_seconds(&s), 0);
	s.pending_s = 12;
	assert_int_equal(fsd_stall_seconds(&s), 12);
	s.idle_s = 9;
	assert_int_equal(fsd_stall_seconds(&s), 0);
}

static void pending_request_of_a_busy_node_may_outlive_the_commit_timeout(void **state)
{
	struct fsd_stall s = {.pending_s = 649, .commit_timeout_s = 600, .serves = true};

	assert_int_equal(fsd_stall_seconds(&s), 0);
	s.pending_s = 650;
	assert_int_equal(fsd_stall_seconds(&s), 650);
	s.serves = false;
	assert_int_equal(fsd_stall_seconds(&s), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(requests_that_overlap_for_ever_do_not_age),
		cmocka_unit_test(request_that_stays_ages_among_others_until_it_ends),
		cmocka_unit_test(handler_is_stuck_by_its_age_alone),
		cmocka_unit_test(pending_request_of_an_idle_node_is_stuck),
		cmocka_unit_test(pending_request_of_a_busy_node_may_outlive_the_commit_timeout),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
