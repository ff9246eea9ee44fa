/* Sizes and durations as people type them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include "base/parse.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

struct accepted {
	const char *text;
	uint64_t value;
};

struct refused {
	const char *text, *cause;
};

static void size_in_any_spelling_is_read(void **state)
{
	static const struct accepted cases[] = {
		{"0", 0},
		{"1", 1},
		{"4096", 4096},
		{"010", 10},
		{"512B", 512},
		{"1K", 1024},
		{"3k", 3072},
		{"8M", 8 << 20},
		{"1g", 1 << 30},
		{"1GB", 1 << 30},
		{"1GiB", 1 << 30},
		{"1Gi", 1 << 30},
		{" 1 gb\r\n", 1 << 30},
		{"1.5G", 3 << 29},
		{".25M", 1 << 18},
		{"4G", 4ull << 30},
		{"2T", 2ull << 40},
		{"18446744073709551615", UINT64_MAX},
		{"16777215T", 16777215ull << 40},
	};
	char text[FSD_QUANTITY_SIZE];
	const char *why;
	uint64_t bytes;

	(void)state;
	for (size_t i = 0; i < COUNT(cases); i++) {
		assert_int_equal(fsd_size_parse(cases[i].text, &bytes, &why), 0);
		assert_int_equal(bytes, cases[i].value);
		assert_int_equal(fsd_size_parse(fsd_size_text(bytes, text), &bytes, &why), 0);
		assert_int_equal(bytes, cases[i].value);
	}
	assert_int_equal(fsd_rate_parse("20 MB/s", &bytes, &why), 0);
	assert_int_equal(bytes, 20 << 20);
}

static void bad_size_is_refused_with_its_cause(void **state)
{
	static const struct refused cases[] = {
		{"", "empty"},
		{"M", "number is missing"},
		{"+1", "number is missing"},
		{"much", "number is missing"},
		{"-1", "negative"},
		{"1GG", "unit"},
		{"1X", "unit"},
		{"0x10", "unit"},
		{"8Mbit", "unit"},
		{"1,5G", "comma"},
		{"1,000", "comma"},
		{"1.000", "needs a unit"},
		{"1 000", "follows"},
		{"1G 2M", "follows"},
		{"8M/s", "follows"},
		{"18446744073709551616", "too large"},
		{"16777216T", "too large"},
	};

	(void)state;
	for (size_t i = 0; i < COUNT(cases); i++) {
		uint64_t bytes = 12345;
		const char *why;

		assert_int_equal(fsd_size_parse(cases[i].text, &bytes, &why), -EINVAL);
		assert_non_null(strstr(why, cases[i].cause));
		assert_int_equal(bytes, 12345);
	}
}

static void duration_in_any_spelling_is_read(void **state)
{
	static const struct accepted cases[] = {
		{"0", 0},	   {"0s", 0},	       {"5", 5000},
		{"+5", 5000},	   {"5.", 5000},       {".5", 500},
		{"1.001", 1001},   {"1e-1", 100},      {"0.00001", 1},
		{"500ms", 500},	   {"5s", 5000},       {" 5 S\r", 5000},
		{"0.3s", 300},	   {"5m", 300000},     {"5 min", 300000},
		{"1.5h", 5400000}, {"1h30m", 5400000}, {"1 hour 30 minutes", 5400000},
		{"2d", 172800000}, {"1w", 604800000},
	};
	char text[FSD_QUANTITY_SIZE];
	const char *why;
	uint64_t ms;

	(void)state;
	for (size_t i = 0; i < COUNT(cases); i++) {
		assert_int_equal(fsd_duration_parse(cases[i].text, FSD_SECOND_MS, &ms, &why), 0);
		assert_int_equal(ms, cases[i].value);
		assert_int_equal(fsd_duration_parse(fsd_duration_text(ms, text), FSD_DAY_MS, &ms,
						    &why),
				 0);
		assert_int_equal(ms, cases[i].value);
	}
}

static void bare_number_counts_the_unit_of_its_option(void **state)
{
	const char *why;
	uint64_t ms;

	(void)state;
	assert_int_equal(fsd_duration_parse("500", 1, &ms, &why), 0);
	assert_int_equal(ms, 500);
	assert_int_equal(fsd_duration_parse("30", FSD_DAY_MS, &ms, &why), 0);
	assert_int_equal(ms, 30 * FSD_DAY_MS);
	/* `archive --keep 6m` must not delete all but six minutes. */
	assert_int_equal(fsd_duration_parse("6m", FSD_DAY_MS, &ms, &why), -EINVAL);
	assert_non_null(strstr(why, "months"));
}

static void bad_duration_is_refused_with_its_cause(void **state)
{
	static const struct refused cases[] = {
		{"", "empty"},
		{"soon", "number is missing"},
		{"nan", "number is missing"},
		{"inf", "too large"},
		{"-1", "negative"},
		{"-1s", "negative"},
		{"1,5s", "comma"},
		{"1:30", "colon"},
		{"1h30", "lacks its unit"},
		{"5M", "months"},
		{"1 month", "unit is not one of"},
		{"99999999999w", "too large"},
	};

	(void)state;
	for (size_t i = 0; i < COUNT(cases); i++) {
		uint64_t ms = 12345;
		const char *why;

		assert_int_equal(fsd_duration_parse(cases[i].text, FSD_SECOND_MS, &ms, &why),
				 -EINVAL);
		assert_non_null(strstr(why, cases[i].cause));
		assert_int_equal(ms, 12345);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(size_in_any_spelling_is_read),
		cmocka_unit_test(bad_size_is_refused_with_its_cause),
		cmocka_unit_test(duration_in_any_spelling_is_read),
		cmocka_unit_test(bare_number_counts_the_unit_of_its_option),
		cmocka_unit_test(bad_duration_is_refused_with_its_cause),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
