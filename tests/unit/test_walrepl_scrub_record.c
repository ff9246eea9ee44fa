/* The scrub's record, and the age of a pass under clocks that jump. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>
#include "repair/scrub_record.h"

#define HOUR_MS 3600000ull
#define DAY_MS (24 * HOUR_MS)
#define WEEK_MS (7 * DAY_MS)
#define TODAY_MS (20000 * DAY_MS)

static void record_is_read_back_unless_it_is_missing_cut_or_changed(void **state)
{
	const struct wrep_scrub_record written = {1, 2, 3, 1ull << 40, .met_damage = true};
	struct wrep_scrub_record found;
	char path[4096];
	int dir_fd, fd;
	off_t size;

	snprintf(path, sizeof path, "%s/scrub-XXXXXX",
		 getenv("TMPDIR") ? getenv("TMPDIR") : "/tmp");
	assert_non_null(mkdtemp(path));
	dir_fd = open(path, O_RDONLY | O_DIRECTORY);
	assert_false(wrep_scrub_record_read(dir_fd, &found));
	assert_int_equal(wrep_scrub_record_write(dir_fd, &written), 0);
	assert_true(wrep_scrub_record_read(dir_fd, &found));
	assert_true(found.wall_ms == 1 && found.age_ms == 2 && found.id == 3 &&
		    found.offset == written.offset && found.met_damage && !found.is_complete);
	fd = openat(dir_fd, "scrub", O_WRONLY);
	size = lseek(fd, 0, SEEK_END);
	for (off_t at = 0; at < size; at++) {
		assert_int_equal(wrep_scrub_record_write(dir_fd, &written), 0);
		assert_int_equal(pwrite(fd, "\xee", 1, at), 1);
		assert_false(wrep_scrub_record_read(dir_fd, &found));
		assert_int_equal(ftruncate(fd, at), 0);
		assert_false(wrep_scrub_record_read(dir_fd, &found));
	}
	close(fd);
	unlinkat(dir_fd, "scrub", 0);
	close(dir_fd);
	rmdir(path);
}

/* A node runs for 12 hours a day. On day 0 its pass begins. `step_ms`: how far its wall clock advances each day. */
static unsigned day_of_next_pass(int64_t step_ms, bool saves)
{
	struct wrep_scrub_record record = {.wall_ms = TODAY_MS};

	for (unsigned day = 1; day < 100; day++) {
		const uint64_t wall_ms = TODAY_MS + (uint64_t)(day * step_ms);
		const uint64_t age_ms = wrep_scrub_age_ms(&record, wall_ms, 12 * HOUR_MS);

		if (age_ms >= WEEK_MS)
			return day;
		if (saves)
			record = (struct wrep_scrub_record){.wall_ms = wall_ms, .age_ms = age_ms};
	}
	return 0;
}

static void daily_restarts_or_crashes_keep_the_period(void **state)
{
	assert_int_equal(day_of_next_pass(DAY_MS, true), 7);
	assert_int_equal(day_of_next_pass(DAY_MS, false), 7);
}

static void clock_that_stands_or_goes_back_leaves_the_running_time(void **state)
{
	assert_int_equal(day_of_next_pass(0, true), 14);
	assert_int_equal(day_of_next_pass(-365 * (int64_t)DAY_MS / 2, true), 14);
}

static void clock_that_jumps_ahead_brings_a_pass_forward(void **state)
{
	assert_int_equal(day_of_next_pass(365 * DAY_MS, true), 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(record_is_read_back_unless_it_is_missing_cut_or_changed),
		cmocka_unit_test(daily_restarts_or_crashes_keep_the_period),
		cmocka_unit_test(clock_that_stands_or_goes_back_leaves_the_running_time),
		cmocka_unit_test(clock_that_jumps_ahead_brings_a_pass_forward),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
