/* When `dqlitefs run` restarts its command, yields leadership and accepts it again. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "placement/backoff.h"

enum { NOW = 1000, TEN_MINUTES = 600000 };

static void restarts_wait_longer_up_to_a_bound(void **state)
{
	static const uint64_t first_ms[] = {0, 500, 1000, 2000, 4000, 8000, 16000};
	struct fsd_backoff b = {0};

	for (unsigned i = 0; i < 200; i++) {
		fsd_backoff_fail(&b, NOW);
		assert_int_equal(b.restart_ms - NOW, i < 7 ? first_ms[i] : 30000);
		assert_false(fsd_backoff_is_at_limit(&b));
	}
}

static void each_failed_turn_declines_leadership_for_longer(void **state)
{
	struct fsd_backoff b = {.limit = 2};

	for (unsigned turn = 0; turn < 200; turn++) {
		fsd_backoff_fail(&b, NOW);
		assert_false(fsd_backoff_is_at_limit(&b));
		fsd_backoff_stand_by(&b); /* an election does not clear the count */
		for (unsigned i = 0; i < 3; i++) {
			fsd_backoff_fail(&b, NOW);
			assert_true(fsd_backoff_is_at_limit(&b));
		}
		fsd_backoff_stand_by(&b);
		assert_int_equal(b.declines_until_ms - NOW, turn < 5 ? 10000 << turn : 300000);
		assert_int_equal(b.restart_ms, 0);
	}
}

static void good_health_clears_failures_but_a_slow_start_does_not(void **state)
{
	struct fsd_backoff b = {.limit = 1};

	fsd_backoff_fail(&b, NOW);
	fsd_backoff_observe(&b, false, NOW);
	fsd_backoff_observe(&b, true, NOW + TEN_MINUTES);
	fsd_backoff_observe(&b, true, NOW + 2 * TEN_MINUTES - 1);
	assert_true(fsd_backoff_is_at_limit(&b));
	fsd_backoff_observe(&b, true, NOW + 2 * TEN_MINUTES);
	assert_int_equal(b.failures + b.turns, 0);
	assert_int_equal(fsd_backoff_yielded_ago_s(&b, b.yielded_ms + 2000), 2);
	assert_int_equal(b.limit, 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(restarts_wait_longer_up_to_a_bound),
		cmocka_unit_test(each_failed_turn_declines_leadership_for_longer),
		cmocka_unit_test(good_health_clears_failures_but_a_slow_start_does_not),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
