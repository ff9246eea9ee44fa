#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>

#include <cmocka.h>

#include "mount/numbers.h"

static void databases_are_in_a_row_of_their_own(void **state)
{
	struct fsd_numbers *numbers = fsd_numbers_new();
	uint64_t first, end;

	assert_non_null(numbers);
	end = fsd_numbers_of_databases(numbers, &first);
	assert_int_equal(end, first);
	for (uint64_t i = 0; i < 1000; i++) {
		assert_int_equal(fsd_numbers_next(numbers, true), first + i);
		end = fsd_numbers_of_databases(numbers, &first);
		assert_int_equal(end, first + i + 1);
		assert_true(fsd_numbers_next(numbers, false) >= end);
	}
}

static void number_of_a_former_mount_is_not_used_again(void **state)
{
	struct fsd_numbers *numbers = fsd_numbers_new(), *next;
	uint64_t first, last = 0, last_other = 0;

	for (int i = 0; i < 1000; i++) {
		last = fsd_numbers_next(numbers, true);
		last_other = fsd_numbers_next(numbers, false);
	}
	usleep(1000); /* it takes longer to mount, and to make as many files */
	next = fsd_numbers_new();
	fsd_numbers_of_databases(next, &first);
	assert_true(first > last);
	assert_true(fsd_numbers_next(next, false) > last_other);
	assert_true(last_other < UINT64_C(1) << 53);
	assert_true(fsd_numbers_place(last) < first);
	assert_true(fsd_numbers_place(last_other) < first);
	assert_true(fsd_numbers_place(fsd_numbers_next(next, true)) >= first);
	assert_true(fsd_numbers_place(fsd_numbers_next(next, false)) >= first);
}

/* A container's overlay may get the device of a previous mount, and shows the inode numbers of its disk. */
static void numbers_lie_above_those_of_any_disk(void **state)
{
	uint64_t first;

	fsd_numbers_of_databases(fsd_numbers_new(), &first);
	assert_true(fsd_numbers_place(first) >= UINT64_C(1) << 48);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(databases_are_in_a_row_of_their_own),
		cmocka_unit_test(number_of_a_former_mount_is_not_used_again),
		cmocka_unit_test(numbers_lie_above_those_of_any_disk),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
