/* Who is taken for SQLite. These guesses guard against lost commits, so a record fixes the verdict for all evidence. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "kind/role.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))

/* Bit i of the result is the verdict for the flags that the bits of i select. */
static uint32_t verdicts_of_opens(unsigned openers, int always, int unusual)
{
	const int choices[] = {O_NOFOLLOW, unusual, O_APPEND, O_EXCL, O_TRUNC};
	uint32_t verdicts = 0;

	for (unsigned i = 0; i < 1U << COUNT(choices); i++) {
		int flags = always;

		for (size_t bit = 0; bit < COUNT(choices); bit++)
			flags |= i >> bit & 1 ? choices[bit] : 0;
		verdicts |= (uint32_t)wrep_opens_as(flags, openers) << i;
	}
	return verdicts;
}

static void open_flags_get_the_recorded_verdicts(void **state)
{
	static const int unusual[] = {O_NONBLOCK, O_SYNC, O_DSYNC, O_DIRECT};
	static const struct {
		unsigned openers;
		uint32_t by_access_mode[4]; /* O_RDONLY, O_WRONLY, O_RDWR, neither */
	} record[] = {
		{WREP_SQLITE, {0x2, 0, 0x2, 0}},
		{WREP_SQLITE_WRITER, {0, 0, 0x2, 0}},
		{WREP_COPIER, {0xffffff00, 0xffffffff, 0xffffff00, 0xffffff00}},
		{WREP_UPDATER, {0, 0, 0xd, 0}},
		{WREP_ANY_UPDATER, {0, 0, 0xf, 0}},
		{WREP_ANY_UPDATER | WREP_APPENDER, {0, 0, 0xff, 0}},
		{WREP_SQLITE | WREP_UPDATER | WREP_CREATOR, {0x2, 0, 0xf0f, 0}},
		{WREP_ANY_READER, {0xff, 0, 0, 0}},
		{WREP_LOCKER, {0xff, 0, 0xf0f, 0}},
	};

	for (size_t row = 0; row < COUNT(record); row++) {
		for (size_t i = 0; i < COUNT(unusual) * 8; i++) {
			const int mode = (int)i & O_ACCMODE;
			const int ignored = i & 4 ? O_CREAT | O_CLOEXEC | O_NOATIME : 0;

			assert_int_equal(verdicts_of_opens(record[row].openers, mode | ignored,
							   unusual[i / 8]),
					 record[row].by_access_mode[mode]);
		}
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(open_flags_get_the_recorded_verdicts),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
