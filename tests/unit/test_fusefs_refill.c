/* fusefs/core/refill.c: which writes have to drop their pages. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "core/refill.h"

enum { WRITER = 10, READER = 11, HIDDEN = 0 };

static const struct fsd_extent frame = {4200, 8296}; /* in pages 1 and 2 */

static void drop(struct fsd_refill *r)
{
	fsd_refill_drop_begin(r);
	fsd_refill_drop_end(r);
}

static void read_page(struct fsd_refill *r, uint64_t page, pid_t tid)
{
	fsd_refill_read(r, (struct fsd_extent){page * 4096, (page + 1) * 4096}, tid);
}

static enum fsd_refilled write_frame(struct fsd_refill *r, pid_t tid)
{
	fsd_refill_write_begin(r, frame, tid);
	return fsd_refill_write_end(r);
}

static void test_write_needs_a_drop_and_then_a_read_to_be_refilled(void **state)
{
	struct fsd_refill r = {0};

	read_page(&r, 1, READER);
	drop(&r);
	assert_int_equal(write_frame(&r, WRITER), FSD_REFILLED_NOTHING);
	read_page(&r, 1, READER);
	assert_int_equal(write_frame(&r, WRITER), FSD_REFILLED_NOTHING);
}

static void test_read_counts_by_its_page_and_its_moment(void **state)
{
	static const enum fsd_refilled early[4] = {[1] = FSD_REFILLED_FRONT, FSD_REFILLED_LAST};
	static const enum fsd_refilled late[4] = {[1] = FSD_REFILLED_FRONT, FSD_REFILLED_UNLOCKED};
	struct fsd_refill r = {0};

	for (unsigned page = 0; page < 4; page++) {
		drop(&r);
		read_page(&r, page, READER);
		assert_int_equal(fsd_refill_write_begin(&r, frame, WRITER), early[page]);
		assert_int_equal(fsd_refill_write_end(&r), early[page]);
		assert_int_equal(fsd_refill_write_begin(&r, frame, WRITER), FSD_REFILLED_NOTHING);
		read_page(&r, page, READER);
		read_page(&r, 9, READER);
		assert_int_equal(fsd_refill_write_end(&r), late[page]);
	}
}

static void test_slow_drop_meets_each_write_until_the_first_after_its_end(void **state)
{
	struct fsd_refill r = {0};

	fsd_refill_drop_begin(&r);
	drop(&r);
	assert_int_equal(write_frame(&r, WRITER), FSD_REFILLED_NOTHING);
	fsd_refill_drop_end(&r);
	read_page(&r, 2, READER);
	assert_int_equal(write_frame(&r, WRITER), FSD_REFILLED_LAST);
	read_page(&r, 2, READER);
	assert_int_equal(write_frame(&r, WRITER), FSD_REFILLED_NOTHING);
}

static void test_only_reads_of_the_known_writer_alone_are_harmless(void **state)
{
	struct fsd_refill r = {0};

	drop(&r);
	read_page(&r, 2, WRITER);
	assert_int_equal(write_frame(&r, WRITER), FSD_REFILLED_NOTHING);
	drop(&r);
	read_page(&r, 0, WRITER);
	read_page(&r, 2, READER);
	read_page(&r, 0, WRITER);
	assert_int_equal(write_frame(&r, WRITER), FSD_REFILLED_LAST);
	drop(&r);
	read_page(&r, 2, HIDDEN);
	assert_int_equal(write_frame(&r, HIDDEN), FSD_REFILLED_LAST);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(test_write_needs_a_drop_and_then_a_read_to_be_refilled),
		cmocka_unit_test(test_read_counts_by_its_page_and_its_moment),
		cmocka_unit_test(test_slow_drop_meets_each_write_until_the_first_after_its_end),
		cmocka_unit_test(test_only_reads_of_the_known_writer_alone_are_harmless),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
