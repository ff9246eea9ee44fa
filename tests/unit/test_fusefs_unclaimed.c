/* Which members a failed --claim command marks, and what forgives them: daemon/app/clients.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include "daemon/app/clients.h"

#define FAILS "{\"failure\": \"exited with 22\", \"failed_first\": true}"
#define WORKS "{\"succeeded\": true}"
#define RECOVERS "{\"succeeded\": true, \"failed_first\": true}"

/* Every member notes a fact again and again. */
static void lead(json_t *unclaimed, uint64_t leader, const char *fact, uint64_t home)
{
	json_auto_t *claim = json_loads(fact, 0, NULL);

	for (int i = 0; i < 2; i++)
		fsd_clients_note_claim(unclaimed, claim, leader, home);
}

static void end_of_an_outage_forgives_all_that_met_it(void **state)
{
	json_auto_t *unclaimed = json_object();

	(void)state;
	for (uint64_t last = 2; last <= 3; last++) {
		lead(unclaimed, 1, FAILS, 3);
		lead(unclaimed, 2, FAILS, 3);
		assert_int_equal(json_object_size(unclaimed), 3);
		lead(unclaimed, last, last == 3 ? RECOVERS : WORKS, 3);
		assert_int_equal(json_object_size(unclaimed), 0);
	}
}

static void bad_token_outlasts_a_later_outage_and_another_members_repair(void **state)
{
	json_auto_t *unclaimed = json_object();

	(void)state;
	lead(unclaimed, 1, FAILS, 3);
	lead(unclaimed, 3, WORKS, 3);
	assert_int_equal(json_object_size(unclaimed), 2);
	lead(unclaimed, 2, FAILS, 3);
	lead(unclaimed, 1, FAILS, 3);
	lead(unclaimed, 3, RECOVERS, 3);
	assert_int_equal(json_object_size(unclaimed), 1);
	lead(unclaimed, 2, FAILS, 3);
	lead(unclaimed, 3, WORKS, 3);
	lead(unclaimed, 2, WORKS, 3);
	assert_int_equal(json_object_size(unclaimed), 1);
	lead(unclaimed, 1, WORKS, 2);
	assert_int_equal(json_object_size(unclaimed), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(end_of_an_outage_forgives_all_that_met_it),
		cmocka_unit_test(bad_token_outlasts_a_later_outage_and_another_members_repair),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
