/* Which states of a file exclude or imply each other: db/check.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>
#include "db/db.h"
#include "txn/txn.h"

static struct wrep_db db;
static struct wrep_extra extra;
static max_align_t some_object; /* the checks follow no pointer to it */

static int setup(void **state)
{
	memset(&db, 0, sizeof(db));
	memset(&extra, 0, sizeof(extra));
	db.extra = &extra;
	return 0;
}

/* Runs both checks in a child. True: they pass. False: an assertion has failed. */
static bool passes(void) UNCHECKED
{
	const pid_t child = fork();
	int status;

	if (!child) {
		prctl(PR_SET_DUMPABLE, 0);
		close(STDERR_FILENO);
		wrep_db_check(&db);
		wrep_txn_check(&db);
		_exit(0);
	}
	assert_true(child > 0);
	assert_int_equal(waitpid(child, &status, 0), child);
	assert_true(!status || (WIFSIGNALED(status) && WTERMSIG(status) == SIGABRT));
	return !status;
}

static void marks_of_a_removal_exclude_a_live_file(void **state) UNCHECKED
{
	const struct wrep_db_names marks[] = {
		{.removal_applied = true},
		{.is_completed = true},
		{.is_removal_late = true},
	};

	assert_true(passes());
	for (size_t i = 0; i < sizeof(marks) / sizeof(marks[0]); i++) {
		db.names = marks[i];
		db.life = WREP_LIVE;
		assert_false(passes());
		db.life = WREP_REMOVED;
		assert_true(passes());
		db.life = WREP_RETIRED;
		assert_true(passes());
	}
}

static void only_a_live_file_is_owed_its_page_hashes(void **state) UNCHECKED
{
	db.sync.sumfile = WREP_SUMFILE_OWED;
	assert_true(passes());
	db.life = WREP_REMOVED;
	assert_false(passes());
}

static void kept_file_may_be_removed_but_not_retired(void **state) UNCHECKED
{
	extra.difference = (void *)&some_object;
	db.life = WREP_REMOVED;
	assert_true(passes());
	db.life = WREP_RETIRED;
	assert_false(passes());
}

static void file_is_ahead_of_its_state_only_if_kept_or_retired(void **state) UNCHECKED
{
	db.local.version = db.state.version + 1;
	assert_false(passes());
	extra.difference = (void *)&some_object;
	assert_true(passes());
	/* A second snapshot transfer may not keep it again. */
	extra.difference = NULL;
	db.life = WREP_RETIRED;
	assert_true(passes());
}

static void fence_needs_the_connection(void **state) UNCHECKED
{
	db.apply.fence = WREP_FENCE_CLOSED;
	assert_false(passes());
	db.apply.fence = WREP_FENCE_BARRED;
	assert_false(passes());
	db.conn = (void *)&some_object;
	assert_true(passes());
}

static void marks_of_users_need_a_handle_and_that_a_pin(void **state) UNCHECKED
{
	db.users = (struct wrep_db_users){.by_sqlite = true};
	assert_false(passes());
	db.users = (struct wrep_db_users){.wrote_header = true};
	assert_false(passes());
	db.users.by_sqlite = true;
	db.opens = 1;
	assert_false(passes());
	db.pins = 1;
	assert_true(passes());
}

static void no_name_leads_to_a_revoked_incarnation(void **state) UNCHECKED
{
	static struct wrep_file file;

	for (enum wrep_kind kind = WREP_DB; kind <= WREP_JOURNAL; kind++) {
		db.files[kind] = &file;
		file.revoked = false;
		assert_true(passes());
		file.revoked = true;
		assert_false(passes());
		db.files[kind] = NULL;
	}
}

static void capture_needs_its_wal(void **state) UNCHECKED
{
	static struct wrep_file wal;

	db.capture = (void *)&some_object;
	assert_false(passes());
	db.files[WREP_WAL] = &wal;
	assert_true(passes());
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(marks_of_a_removal_exclude_a_live_file, setup),
		cmocka_unit_test_setup(only_a_live_file_is_owed_its_page_hashes, setup),
		cmocka_unit_test_setup(kept_file_may_be_removed_but_not_retired, setup),
		cmocka_unit_test_setup(file_is_ahead_of_its_state_only_if_kept_or_retired, setup),
		cmocka_unit_test_setup(fence_needs_the_connection, setup),
		cmocka_unit_test_setup(marks_of_users_need_a_handle_and_that_a_pin, setup),
		cmocka_unit_test_setup(no_name_leads_to_a_revoked_incarnation, setup),
		cmocka_unit_test_setup(capture_needs_its_wal, setup),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
