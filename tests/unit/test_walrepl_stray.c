/* Side files that are copied into the mount. */
#include <errno.h>
#include <fcntl.h>
#include "../rig/foreign.h"
#include "db/stray.h"

/* Half a journal would roll back half a transaction. */
static void copy_with_a_failed_write_is_not_complete_until_it_is_begun_again(void **state)
{
	const struct wrep_new_file as = {.mode = 0644, .flags = O_WRONLY | O_CREAT | O_TRUNC};
	struct op o = {.op.done = op_done, .result = 1};
	struct wrep_file *journal;

	lead();
	assert_int_equal(wrep_create(w, "a.db-journal", &as, false, &o.op), 0);
	journal = o.op.file;
	assert_int_equal(write_file(journal, "half", 4, 0, &o.op), 0);
	assert_int_equal(wrep_file_refuse_bytes(journal, 4, -ENOMEM, &o.op), -ENOMEM);
	assert_int_equal(flush_file(journal, &o.op), -EIO);
	assert_false(journal->stray->complete);

	assert_int_equal(truncate_file(journal, 0, &o.op), 0);
	assert_int_equal(write_file(journal, "whole", 5, 0, &o.op), 0);
	assert_int_equal(flush_file(journal, &o.op), 0);
	assert_true(journal->stray->complete);
	close_database(journal);
}

static void name_that_begins_with_a_space_outlasts_a_restart(void **state)
{
	const struct wrep_new_file as = {.mode = 0644, .flags = O_WRONLY | O_CREAT | O_TRUNC};
	struct op o = {.op.done = op_done, .result = 1};
	struct wrep_file *found;

	lead();
	assert_int_equal(wrep_create(w, " a.db-wal", &as, false, &o.op), 0);
	assert_int_equal(flush_file(o.op.file, &o.op), 0);
	close_database(o.op.file);
	wrep_close(w);
	start();
	assert_null(wrep_stray_find(w, "a.db-wal"));
	found = wrep_stray_find(w, " a.db-wal");
	assert_non_null(found);
	wrep_file_unref(found);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(
			copy_with_a_failed_write_is_not_complete_until_it_is_begun_again, setup,
			teardown),
		cmocka_unit_test_setup_teardown(name_that_begins_with_a_space_outlasts_a_restart,
						setup, teardown),
	};

	return replica_run("walrepl_stray", tests, sizeof tests / sizeof *tests);
}
