/* When a program is taken for SQLite. These guesses guard against lost commits, so a record fixes the verdict for all evidence. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>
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

struct change {
	uint64_t off;
	size_t len;
	uint32_t page_size; /* in the header that it begins with; 0: it is no header */
	uint8_t counter;
	bool is_wal_mode;
};

#define AT(offset, ...)                      \
	{                                    \
		.off = (offset), __VA_ARGS__ \
	}
#define AT_START(len)                                                                   \
	AT(0, len, 0, 6), AT(0, len, 512, 6), AT(0, len, 4096, 1), AT(0, len, 4096, 5), \
		AT(0, len, 4096, 6), AT(0, len, 4096, 6, true)

static const struct change changes[] = {
	AT(0, 0),
	AT(700, 0),
	AT(8192, 0),
	AT(0, 1),
	AT(8191, 1),
	AT(8191, 1, 512),
	AT(0, 50, 4096, 6),
	AT(24, 4),
	AT(700, 512),
	AT(512, 512),
	AT(4096, 700),
	AT(4096, 4096),
	AT(4096, 4096, 4096, 6),
	AT(8192, 8192),
	AT(65536, 65536),
	AT(65536, 131072),
	AT_START(100),
	AT_START(512),
	AT_START(4096),
	AT_START(8192),
	AT_START(131072),
};

/* Begins with a zero if it is no header. */
static void make_header(uint8_t *bytes, const struct change *c)
{
	memset(bytes, 0, WREP_DB_HEADER_BYTES);
	if (c->page_size)
		memcpy(bytes, "SQLite format 3", WREP_MAGIC_BYTES);
	bytes[16] = (uint8_t)(c->page_size >> 8);
	bytes[18] = bytes[19] = c->is_wal_mode ? 2 : 1;
	bytes[27] = c->counter;
}

static unsigned pick(uint32_t *number, size_t choices)
{
	const unsigned choice = *number % choices;

	*number /= choices;
	return choice;
}

enum { CASES = 19783680 };

/* One of all combinations. It is valid until the next call. */
static struct wrep_evidence evidence_of(uint32_t n)
{
	static const int flags[] = {O_WRONLY,
				    O_RDWR,
				    O_RDWR | O_NOFOLLOW,
				    O_RDWR | O_TRUNC,
				    O_RDWR | O_EXCL,
				    O_RDWR | O_APPEND,
				    O_RDWR | O_NOFOLLOW | O_NONBLOCK};
	static const struct change headers[] = {AT(0, 0), AT(0, 0, 4096), AT(0, 0, 4096, 5)};
	static const uint32_t page_sizes[] = {0, 4096, 512, 4096,
					      65536}; /* from the third on, of databases */
	static uint8_t bytes[WREP_DB_HEADER_BYTES];
	static struct wrep_handle handle;
	const struct change *c = &changes[pick(&n, COUNT(changes))];
	const unsigned file = pick(&n, COUNT(page_sizes));
	const unsigned hold = pick(&n, WREP_HOLD_OFD + 2);
	struct wrep_evidence e = {.handle = &handle,
				  .bytes = c->len ? bytes : NULL,
				  .len = c->len,
				  .off = c->off,
				  .has_thread = hold <= WREP_HOLD_OFD,
				  .page_size = page_sizes[file],
				  .is_database = file >= 2,
				  .knows_locks = true,
				  .hold = hold % (WREP_HOLD_OFD + 1)};

	make_header(bytes, c);
	make_header(e.header, &headers[pick(&n, COUNT(headers))]);
	handle.flags = flags[pick(&n, COUNT(flags))];
	handle.roles = pick(&n, 2) ? WREP_ROLE_SQLITE : 0;
	handle.roles |= pick(&n, 2) ? WREP_ROLE_UPLOADER : 0;
	handle.closes_unseen = pick(&n, 2);
	e.has_dot_lock = pick(&n, 2);
	e.has_transaction = pick(&n, 2);
	e.has_hot_journal = pick(&n, 2);
	e.has_new_commit = pick(&n, 2) && e.is_database;
	/* No rule reads both facts of a line. */
	e.uses_wal = handle.syncs = pick(&n, 2);
	e.is_wal_mode = e.is_whole = pick(&n, 2);
	assert_int_equal(n, 0);
	return e;
}

/* A fixed sample of the combinations. The step is a prime. */
#define SAMPLES 200000
#define SAMPLE(i) ((uint32_t)((uint64_t)(i)*12226993 % CASES))

/* A change of the rules changes the record: state in its commit which verdicts differ, and why no commit can be lost. */
static void changes_get_the_recorded_verdicts(void **state)
{
	static const struct tally {
		uint32_t by_sqlite, digest;
	} record[] = {
		[WREP_FOR_SHAPE] = {126087, 0xc48e6ffb},
		[WREP_FOR_SPILL] = {9013, 0xed529745},
		[WREP_FOR_FIRST_COMMIT] = {1088, 0x73e367c0},
		[WREP_FOR_COMMIT] = {821, 0x128ffa8d},
		[WREP_FOR_NEW_COPY] = {12722, 0xa3d3fc5a},
		[WREP_FOR_COPY] = {23985, 0x28ca78c1},
		[WREP_FOR_UPLOAD] = {70402, 0xb2f2e226},
		[WREP_FOR_JOINED] = {86754, 0xe60e9c00},
		[WREP_FOR_ADMISSION] = {133663, 0x182d371b},
		[WREP_FOR_FORECAST] = {109898, 0x385ea7c},
	};
	struct tally found[COUNT(record)] = {0};

	for (uint32_t i = 0; i < SAMPLES; i++) {
		const struct wrep_evidence e = evidence_of(SAMPLE(i));
		struct wrep_evidence early = e;

		early.knows_locks = early.has_dot_lock = false;
		early.hold = WREP_HOLD_UNKNOWN;
		for (enum wrep_purpose q = 0; q < COUNT(record); q++) {
			if (q == WREP_FOR_JOINED && !e.page_size)
				continue; /* it is never asked of an empty file */
			early.has_hot_journal = q == WREP_FOR_JOINED && e.has_hot_journal;
			const enum wrep_role_verdict verdict = wrep_role_judge(q, &e);
			const enum wrep_role_verdict before = wrep_role_judge(q, &early);

			assert_true(verdict != WREP_UP_TO_LOCKS &&
				    (before == verdict || before == WREP_UP_TO_LOCKS));
			found[q].by_sqlite += verdict;
			found[q].digest = found[q].digest * 31 + verdict;
		}
	}
	for (size_t q = 0; q < COUNT(record); q++) {
		assert_int_equal(found[q].by_sqlite, record[q].by_sqlite);
		assert_int_equal(found[q].digest, record[q].digest);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(open_flags_get_the_recorded_verdicts),
		cmocka_unit_test(changes_get_the_recorded_verdicts),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
