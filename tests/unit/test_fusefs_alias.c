/* Which lookups of a thread are answered with an alias. */
#include <errno.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/caller.h"
#include "core/moved.h"
#include "ops/lookup.h"

#define DIRECTORY 1
#define FILE_ID 7
#define COLLIDES 32768 /* a difference between thread IDs */

static pid_t ended;

/* Replaces the C library's. All other threads live, and belong to another user. */
int kill(pid_t pid, int sig)
{
	assert_int_equal(sig, 0);
	errno = pid == ended ? ESRCH : EPERM;
	return -1;
}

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
	for (pid_t tid = 500; tid < 100 * COLLIDES; tid += COLLIDES)
		assert_false(fsd_alias_is_due(tid, DIRECTORY, "source", FILE_ID));
	for (pid_t tid = 500; tid < 100 * COLLIDES; tid += COLLIDES)
		assert_true(fsd_alias_is_due(tid, DIRECTORY, "target", FILE_ID));
}

static void overtaken_chmod_is_refused_beside_a_colliding_thread(void **state)
{
	const struct fsd_inode renamed = {.id = FILE_ID, .move = 1};

	fsd_moved_walk(600, DIRECTORY, FILE_ID, 0);
	fsd_moved_looked_up(&renamed, 600, 1);
	fsd_moved_walk(600 + COLLIDES, DIRECTORY, FILE_ID + 1, 1);
	assert_int_equal(fsd_moved_admit_attributes(NULL, &renamed, 600), -ESTALE);
}

static void record_of_an_ended_thread_is_reused_without_its_lookups(void **state)
{
	const struct fsd_caller *record = fsd_caller_of(700);

	assert_false(fsd_alias_is_due(700, DIRECTORY, "source", FILE_ID));
	ended = 700;
	assert_ptr_equal(fsd_caller_of(700 + COLLIDES), record);
	assert_false(fsd_alias_is_due(700 + COLLIDES, DIRECTORY, "target", FILE_ID));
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
		cmocka_unit_test(overtaken_chmod_is_refused_beside_a_colliding_thread),
		cmocka_unit_test(record_of_an_ended_thread_is_reused_without_its_lookups),
		cmocka_unit_test(unseen_threads_keep_what_they_found_beside_other_lookups),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
