/* The rules that decide the kind of a file, case by case, and the table of allowed changes against all facts. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "kind/kind.h"

#define COUNT(array) (sizeof(array) / sizeof((array)[0]))
#define EXPECT(from, on, to, ...)                                                           \
	assert_int_equal(wrep_kind_decide(&(struct wrep_kind_facts){.kind = WREP_IS_##from, \
								    .event = WREP_ON_##on,  \
								    __VA_ARGS__}),          \
			 WREP_IS_##to)
#define FILES .replicates_files = true
#define COPIER .lacks_lock = true
#define HEADER .content = WREP_CONTENT_DATABASE

static void first_write_decides_by_content(void **state)
{
	EXPECT(UNDECIDED, WRITE, REGULAR, FILES, COPIER, .name = "a");
	EXPECT(UNDECIDED, WRITE, REGULAR, FILES, COPIER, .name = "a.db");
	EXPECT(UNDECIDED, WRITE, COPY, COPIER, HEADER, .name = "a");
	EXPECT(UNDECIDED, WRITE, REFUSED, COPIER, .name = "a");
	EXPECT(UNDECIDED, WRITE, LOCAL, COPIER, .name = "a", .may_be_local = true);
	EXPECT(EMPTY, WRITE, REGULAR, FILES, COPIER);
	EXPECT(EMPTY, WRITE, COPY, FILES, COPIER, HEADER);
	EXPECT(EMPTY, WRITE, REGULAR, FILES, COPIER, HEADER, .is_upload = true);
	EXPECT(EMPTY, WRITE, COPY, COPIER);
}

static void lock_counts_only_if_writer_may_be_sqlite(void **state)
{
	EXPECT(UNDECIDED, WRITE, UP_TO_LOCK, HEADER, .name = "a");
	EXPECT(UNDECIDED, WRITE, REGULAR, FILES, .name = "a", .is_short = true);
	EXPECT(EMPTY, WRITE, UP_TO_LOCK, FILES);
	EXPECT(EMPTY, WRITE, REGULAR, FILES, .lacks_lock = true);
}

static void some_names_keep_a_file_local(void **state)
{
	EXPECT(UNDECIDED, WRITE, LOCAL, FILES, HEADER, .name = "a.lock", .must_be_local = true,
	       .may_be_local = true);
	EXPECT(UNDECIDED, WRITE, LOCAL, FILES, .name = "a-shm");
	EXPECT(UNDECIDED, WRITE, LOCAL, FILES, .name = "a-wal", .content = WREP_CONTENT_SIDE_FILE);
	EXPECT(UNDECIDED, WRITE, LOCAL, FILES, COPIER, .name = ".a-journal.Ab12Cd",
	       .content = WREP_CONTENT_ZEROS);
	EXPECT(UNDECIDED, WRITE, REFUSED, FILES, .name = "a-journal");
}

static void side_file_or_close_decides_without_content(void **state)
{
	EXPECT(UNDECIDED, SIDE_FILE, DATABASE, .name = "a");
	EXPECT(UNDECIDED, SIDE_FILE, UNDECIDED, .name = "a.pid", .must_be_local = true);
	EXPECT(EMPTY, SIDE_FILE, DATABASE, FILES);
	EXPECT(UNDECIDED, COMMIT, EMPTY, FILES, .name = "a");
	EXPECT(UNDECIDED, COMMIT, UNDECIDED, .name = "a");
	EXPECT(UNDECIDED, COMMIT, UNDECIDED, FILES, .name = ".a-wal.Ab12Cd");
}

static void commit_decides_anew(void **state)
{
	EXPECT(REGULAR, COMMIT, COPY, HEADER, .is_image = true);
	EXPECT(REGULAR, COMMIT, REGULAR, HEADER, .is_image = true, .keeps_lock_page = true);
	EXPECT(REGULAR, COMMIT, REGULAR, HEADER);
	EXPECT(COPY, COMMIT, REGULAR, FILES);
	EXPECT(COPY, COMMIT, COPY, .replicates_files = false);
	EXPECT(COPY, COMMIT, COPY, FILES, .has_failed = true);
	EXPECT(COPY, COMMIT, COPY, FILES, .content = WREP_CONTENT_ZEROS);
	EXPECT(COPY, COMMIT, REGULAR, FILES, HEADER, .is_upload = true);
	EXPECT(COPY, COMMIT, COPY, FILES, HEADER, .is_upload = true, .is_image = true);
	EXPECT(COPY, COMMIT, COPY, FILES, HEADER);
}

/* The kinds that any facts lead to, as a set of bits. */
static unsigned reached_from(enum wrep_content_kind from)
{
	static const char *const names[] = {"a", "a-wal", "a-shm", ".a-wal.Ab12Cd", ""};
	unsigned reached = 0;

	for (unsigned i = 0; i < COUNT(names) << 12; i++) {
		const struct wrep_kind_facts facts = {
			.kind = from,
			.event = (i & 3) % (WREP_ON_COMMIT + 1),
			.content = i >> 2 & 3,
			.replicates_files = i >> 4 & 1,
			.must_be_local = i >> 5 & 1,
			.may_be_local = i >> 6 & 1,
			.is_short = i >> 7 & 1,
			.lacks_lock = i >> 8 & 1,
			.is_image = i >> 9 & 1,
			.has_failed = i >> 10 & 1,
			.is_upload = i >> 11 & 1,
			.name = names[i >> 12],
		};
		const enum wrep_content_kind to = wrep_kind_decide(&facts);

		assert_false(facts.lacks_lock && to == WREP_IS_UP_TO_LOCK);
		reached |= 1u << to;
	}
	return reached;
}

static void table_allows_only_changes_that_happen(void **state)
{
	for (enum wrep_content_kind from = 0; from <= WREP_IS_DATABASE; from++) {
		/* A copy over a database, or the rest of an upload, begins as a transaction. */
		const unsigned reached =
			reached_from(from) |
			(from == WREP_IS_DATABASE ? 1u << WREP_IS_COPY | 1u << WREP_IS_REGULAR : 0);

		for (enum wrep_content_kind to = 0; to <= WREP_IS_DATABASE; to++)
			assert_int_equal(wrep_kind_may_change(from, to), reached >> to & 1);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(first_write_decides_by_content),
		cmocka_unit_test(lock_counts_only_if_writer_may_be_sqlite),
		cmocka_unit_test(some_names_keep_a_file_local),
		cmocka_unit_test(side_file_or_close_decides_without_content),
		cmocka_unit_test(commit_decides_anew),
		cmocka_unit_test(table_allows_only_changes_that_happen),
	};

	return cmocka_run_group_tests_name("walrepl_kind", tests, NULL, NULL);
}
