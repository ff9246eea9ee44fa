/* On a busy machine a request may be answered, and its file gone, before the thread that brought it runs again. */
#include <fcntl.h>
#include "../rig/replica_rig.h"
#include "db/db.h"

static struct wrep_file *journal;
static struct op commit = {.op.done = op_done, .result = 1};

/* Whatever free() leaves there. */
static void spoil(struct wrep_file *f)
{
	f->db = NULL;
	journal = NULL;
}

static void commit_and_remove_journal(void)
{
	struct op o = {.op.done = op_done, .result = 1};

	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&commit), 0);
	release_journal(journal);
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), 0);
	wrep_file_unref(journal);
}

/* journal_mode=PERSIST */
static void journal_goes_before_the_write_that_commits_returns(void **state)
{
	static const uint8_t zeros[28];
	struct wrep_file *f;

	(void)state;
	lead();
	f = make_database("a.db");
	journal = open_journal(0);
	assert_int_equal(write_uncommitted(f, 3, 1), 0);
	journal->freed = spoil;
	overtakes_submitter = commit_and_remove_journal;
	assert_int_equal(write_file(journal, zeros, sizeof zeros, 0, &commit.op), WREP_PENDING);
	assert_null(journal);
	expect_content("a.db", 3, 1);
	close_database(f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(journal_goes_before_the_write_that_commits_returns,
						setup, teardown),
	};

	return replica_run("walrepl_answered", tests, sizeof(tests) / sizeof(tests[0]));
}
