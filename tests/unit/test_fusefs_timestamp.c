/* Points in time as people type or paste them. The local zone is central Europe. */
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
#define EVENING_MS INT64_C(1798059845000) /* 2026-12-23T21:04:05Z */

static void time_in_any_spelling_is_read(void **state)
{
	static const struct {
		const char *text;
		int64_t ms;
	} cases[] = {
		{"1970-01-01T00:00:00Z", 0},
		{"1970-01-02 00:00:01.5Z", 86401500},
		{"1970-01-01T03:00:00.250+02:30", 1800250},
		{"1970-01-01T00:00-0100", 3600000},
		{"1970-01-01 01:00", 0},
		{"1970-1-2", 82800000},
		{"1970-01-02Z", 86400000},
		{"2026-12-23 22:04:05", EVENING_MS},
		{"2026/12/23 22:04:05", EVENING_MS},
		{"2026-12-23 22:04:05 CET", EVENING_MS},
		{" 2026-12-23 21:04:05 UTC\r\n", EVENING_MS},
		{"2026-12-23 21:04:05 +0000", EVENING_MS},
		{"2026-12-23 21:04:05 +0000 UTC", EVENING_MS},
		{"2026-12-23 16:04:05-05", EVENING_MS},
		{"2026-12-23T21:04:05,678000001+00:00", EVENING_MS + 678},
		{"20261223T210405.678Z", EVENING_MS + 678},
		{"20261223T210405Z", EVENING_MS},
		{"@1798059845", EVENING_MS},
		{"@1798059845.678", EVENING_MS + 678},
		{"Wed Dec 23 21:04:05 UTC 2026", EVENING_MS},
		{"Wed, 23 Dec 2026 22:04:05 +0100", EVENING_MS},
		{"Wed 2026-12-23 21:04:05 UTC", EVENING_MS},
		{"2026-10-25 02:30 CEST", INT64_C(1792888200000)},
		{"2026-10-25 02:30 CET", INT64_C(1792891800000)},
		{"2026-10-25 03:00", INT64_C(1792893600000)},
	};

	(void)state;
	setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
	for (size_t i = 0; i < COUNT(cases); i++) {
		const char *why;
		int64_t ms = -1;

		if (fsd_timestamp_parse(cases[i].text, &ms, &why))
			fail_msg("%s: %s", cases[i].text, why);
		assert_int_equal(ms, cases[i].ms);
	}
}

static void bad_time_is_refused_with_its_cause(void **state)
{
	static const struct {
		const char *text, *cause;
	} cases[] = {
		{"", "valid date"},
		{"now", "valid date"},
		{"21:04", "valid date"},
		{"1798059845", "valid date"},
		{"2026-13-01", "valid date"},
		{"2026-02-30", "no such day"},
		{"01/02/2026", "ambiguous"},
		{"26-12-23", "ambiguous"},
		{"2026-12-23 25:00", "HH:MM:SS"},
		{"2026-12-23 21:04.5", "HH:MM:SS"},
		{"2026-12-23 09:04:05 PM", "24 hours"},
		{"2026-12-23 21:04 +1", "+02:00"},
		{"2026-12-23 21:04 +0299", "+02:00"},
		{"2026-12-23 21:04 UTC+2", "+02:00"},
		{"2026-12-23 21:04 +0200 UTC", "+02:00"},
		{"2026-12-23T21:04:05X", "zone name"},
		{"2026-12-23T21:04:05Zulu", "zone name"},
		{"2026-12-23 21:04:05 CST", "zone name"},
		{"2026-10-25 02:30", "repeats"},
		{"2026-03-29 02:30", "skips"},
		{"@", "seconds"},
		{"@1798059845678", "milliseconds"},
	};

	(void)state;
	setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
	for (size_t i = 0; i < COUNT(cases); i++) {
		const char *why = "accepted";
		int64_t ms;

		if (fsd_timestamp_parse(cases[i].text, &ms, &why) != -EINVAL ||
		    !strstr(why, cases[i].cause))
			fail_msg("%s: %s", cases[i].text, why);
	}
}

static void relative_time_is_read(void **state)
{
	static const struct {
		const char *text;
		uint64_t age_ms;
	} cases[] = {
		{"now", 0},
		{"1 hour ago", FSD_HOUR_MS},
		{" An Hour Ago\n", FSD_HOUR_MS},
		{"a day ago", FSD_DAY_MS},
		{"1h30m ago", 90 * FSD_MINUTE_MS},
		{"2 days 3 hours ago", 51 * FSD_HOUR_MS},
		{"-5m", 5 * FSD_MINUTE_MS},
		{"yesterday", FSD_DAY_MS},
		{"yesterday 23:04:05", 23 * FSD_HOUR_MS},
		{"Yesterday at 21:04:05 UTC", FSD_DAY_MS},
		{"today 22:04", 5 * FSD_SECOND_MS},
		{"9:04:05", 13 * FSD_HOUR_MS},
		{"today 05:04:05 +09:00", FSD_HOUR_MS}, /* that zone has the next day already */
	};

	(void)state;
	setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
	for (size_t i = 0; i < COUNT(cases); i++) {
		const char *why = "it is not relative";
		int64_t ms = -1;

		if (fsd_relative_time_parse(cases[i].text, EVENING_MS, &ms, &why))
			fail_msg("%s: %s", cases[i].text, why);
		assert_int_equal(EVENING_MS - ms, cases[i].age_ms);
	}
}

static void unclear_relative_time_is_refused_with_its_cause(void **state)
{
	static const struct {
		const char *text, *cause;
	} cases[] = {
		{"today", "midnight or now"},
		{"23:30", "yesterday"},
		{"yesterday 2:30", "repeats"},
		{"yesterday 2pm", "HH:MM"},
		{"yesterday 2:00 PM", "24 hours"},
		{"yesterday evening", "HH:MM"},
		{"1 hour", "add 'ago'"},
		{"5 ago", "unit"},
		{"5M ago", "months"},
		{"1 month ago", "differ in length"},
		{"last week", "no exact time"},
		{"9999 weeks ago", "1970"},
	};
	const int64_t now_ms = INT64_C(1793008800000); /* the day after a clock change, at 11:00 */
	const char *why = "accepted";
	int64_t ms;

	(void)state;
	setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3", 1);
	for (size_t i = 0; i < COUNT(cases); i++)
		if (fsd_relative_time_parse(cases[i].text, now_ms, &ms, &why) != -EINVAL ||
		    !strstr(why, cases[i].cause))
			fail_msg("%s: %s", cases[i].text, why);
	assert_int_equal(fsd_relative_time_parse("2026-12-23 21:04", now_ms, &ms, &why), -ENOENT);
	assert_int_equal(fsd_relative_time_parse("20261223T210405Z", now_ms, &ms, &why), -ENOENT);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(time_in_any_spelling_is_read),
		cmocka_unit_test(bad_time_is_refused_with_its_cause),
		cmocka_unit_test(relative_time_is_read),
		cmocka_unit_test(unclear_relative_time_is_refused_with_its_cause),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
