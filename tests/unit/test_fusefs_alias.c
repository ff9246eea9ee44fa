/* Which lookups of a thread are answered with an alias. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "ops/lookup.h"

#define DIRECTORY 1
#define FILE_ID 7

static void second_name_of_a_file_gets_an_alias_twice(void **state)
{
	assert_false(fsd_alias_is_due(100, DIRECTORY, "source", FILE_ID));
	assert_false(fsd_alias_is_due(100, DIRECTORY, "source", FILE_ID));
	assert_false(fsd_alias_is_due(101, DIRECTORY, "target", FILE_ID));
	assert_true(fsd_alias_is_due(100, DIRECTORY, "target", FILE_ID));
	assert_true(fsd_alias_is_due(100, DIRECTORY, "target", FILE_ID));
	assert_false(fsd_alias_is_due(100, DIRECTORY, "target", FILE_ID));
	assert_true(fsd_alias_is_due(100, DIRECTORY + 1, "target", FILE_ID));
}

/* The kernel checks the entry that it has of the target, drops it, and asks again. The rename can fall in between. */
static void target_that_changes_between_two_lookups_gets_an_alias(void **state)
{
	assert_false(fsd_alias_is_due(200, DIRECTORY, "source", FILE_ID));
	assert_false(fsd_alias_is_due(200, DIRECTORY, "target", 0));
	assert_true(fsd_alias_is_due(200, DIRECTORY, "target", FILE_ID));
}

static void name_in_between_ends_the_pair(void **state)
{
	assert_false(fsd_alias_is_due(300, DIRECTORY, "source", FILE_ID));
	assert_false(fsd_alias_is_due(300, DIRECTORY, "other", 0));
	assert_false(fsd_alias_is_due(300, DIRECTORY, "missing", 0));
	assert_false(fsd_alias_is_due(300, DIRECTORY, "target", FILE_ID));
}

static void threads_with_colliding_ids_keep_their_own_lookups(void **state)
{
	for (pid_t tid = 500; tid < 500 + 100 * 4096; tid += 2 * 4096) {
		assert_false(fsd_alias_is_due(tid, DIRECTORY, "source", FILE_ID));
		assert_false(fsd_alias_is_due(tid + 4096, DIRECTORY, "target", FILE_ID));
		assert_true(fsd_alias_is_due(tid, DIRECTORY, "target", FILE_ID));
	}
}

static void unseen_threads_keep_what_they_found_beside_other_lookups(void **state)
{
	assert_false(fsd_alias_is_due(0, DIRECTORY, "source", FILE_ID));
	assert_false(fsd_alias_is_due(0, DIRECTORY, "target", FILE_ID));
	assert_false(fsd_alias_is_due(0, DIRECTORY, "other", FILE_ID + 1));
	assert_int_equal(fsd_alias_found(0, DIRECTORY, "source"), FILE_ID);
	assert_int_equal(fsd_alias_found(0, DIRECTORY, "missing"), 0);
	assert_int_equal(fsd_alias_found(400, DIRECTORY, "source"), 0);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(second_name_of_a_file_gets_an_alias_twice),
		cmocka_unit_test(target_that_changes_between_two_lookups_gets_an_alias),
		cmocka_unit_test(name_in_between_ends_the_pair),
		cmocka_unit_test(threads_with_colliding_ids_keep_their_own_lookups),
		cmocka_unit_test(unseen_threads_keep_what_they_found_beside_other_lookups),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
