/* The applier does something to a database between two steps of an application. The test is SQLite. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "db/db.h"

#define PAGES 4u
#define SQLITE 7

static bool has_not_open(void *ctx, pid_t tid, struct wrep_file *file)
{
	return false;
}

/* It has written all pages, and has yet to end its journal, in one of three ways. */
static void what_was_taken_back_is_not_acknowledged(void **state)
{
	struct op o = {.op = {.done = op_done, .tid = SQLITE}, .result = 1};
	static const uint8_t zeros[28];
	struct wrep_file *file, *journal;
	uint8_t page[PAGE];

	(void)state;
	lead();
	file = make_database("a.db");
	assert_int_equal(write_uncommitted(file, PAGES, 1), 0);
	assert_int_equal(wrep_lookup(w, "a.db-journal", &journal), 0);
	assert_int_equal(wrep_file_open(journal, O_RDWR, false, &o.op), 0);
	wrep_unmounted(w);
	while (wrep_file_read(file, page, PAGE, 0) >= 0)
		usleep(500);
	w->config.host.may_have_open = has_not_open; /* but the former one */
	assert_int_equal(wrep_file_truncate(journal, 0, true, &o.op), -EIO);
	assert_int_equal(wrep_file_write(journal, zeros, sizeof zeros, 0, &o.op), -EIO);
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), -EIO);
	w->config.host.may_have_open = w->config.host.has_open; /* the next one rolls back */
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), 0);
	close_database(journal);
	close_database(file);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(what_was_taken_back_is_not_acknowledged, setup,
						teardown),
	};

	return replica_run("walrepl_overtaken", tests, sizeof tests / sizeof *tests);
}
