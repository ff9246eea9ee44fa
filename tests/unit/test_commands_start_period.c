/* How writes to the mount extend the start period of `dqlitefs run`. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "supervise/run/health.h"

enum { MINUTE = 60000, HOUR = 60 * MINUTE };

static const char *check[] = {NULL};

/* An instance whose first period is over, and which has missed two checks since. */
static struct fsd_run_health late(const struct fsd_run_health_options *options)
{
	struct fsd_run_health h = fsd_run_health_begin(options);

	h.counts_from_ms = h.began_ms;
	h.misses = 2;
	return h;
}

static void only_a_write_before_the_first_success_extends_it(void **state)
{
	const struct fsd_run_health_options o = {.argv = check,
						 .start_period_ms = MINUTE,
						 .start_period_max_ms = HOUR};
	struct fsd_run_health h = late(&o);

	fsd_run_health_observe(&h, 0);
	assert_int_equal(h.counts_from_ms, h.began_ms);
	fsd_run_health_observe(&h, 1);
	assert_true(h.counts_from_ms >= h.began_ms + MINUTE);
	assert_int_equal(h.misses, 0);

	h = late(&o);
	h.has_passed = true;
	fsd_run_health_observe(&h, 1);
	assert_int_equal(h.misses, 2);
}

static void it_ends_at_its_maximum(void **state)
{
	struct fsd_run_health_options o = {.argv = check,
					   .start_period_ms = 2ULL * HOUR,
					   .start_period_max_ms = HOUR};
	struct fsd_run_health h = late(&o);

	fsd_run_health_observe(&h, 1);
	assert_int_equal(h.counts_from_ms, h.began_ms + HOUR);

	o.start_period_max_ms = 0;
	h = late(&o);
	fsd_run_health_observe(&h, 1);
	assert_int_equal(h.counts_from_ms, h.began_ms);
	assert_int_equal(h.misses, 2);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_a_write_before_the_first_success_extends_it),
		cmocka_unit_test(it_ends_at_its_maximum),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
