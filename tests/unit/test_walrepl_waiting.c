/* For how long an application has kept a database busy: what it is blamed for. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "apply/apply.h"

#define START_MS 1000000u

static void time_between_attempts_adds_up(void **state)
{
	struct wrep_retrying t = {0};

	(void)state;
	for (uint64_t ms = 0; ms <= 5000; ms += 50)
		assert_int_equal(wrep_busy_for_ms(&t, START_MS + ms), ms);
}

/* A disk that stands still for a while keeps the applier, and the application that it waits for. */
static void time_in_which_nobody_could_look_counts_in_part(void **state)
{
	struct wrep_retrying t = {0};
	uint64_t before, after;

	(void)state;
	wrep_busy_for_ms(&t, START_MS);
	before = wrep_busy_for_ms(&t, START_MS + 50);
	after = wrep_busy_for_ms(&t, START_MS + 50 + 60000);
	assert_true(after > before && after < 1000);
	assert_int_equal(wrep_busy_for_ms(&t, START_MS + 50 + 60000 + 20), after + 20);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(time_between_attempts_adds_up),
		cmocka_unit_test(time_in_which_nobody_could_look_counts_in_part),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
