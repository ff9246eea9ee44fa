/* Each kind of change takes one entry, and outlasts a restart from a snapshot. */
#include <stdio.h>
#include "../rig/foreign.h"
#include "cluster_settings.h"
#include "links.h"
#include "snapshot/snapshotter.h"

#define NEW_OP ((struct op){.op.done = op_done, .result = 1})
#define SNAPSHOT_MS 60000

/* A request has returned `rc`, and has submitted one entry. */
static void expect_entry(int rc, struct op *o, enum wrep_entry_type type)
{
	assert_int_equal(rc, WREP_PENDING);
	assert_int_equal(deliver(true), type);
	assert_int_equal(wait_op(o), 0);
	assert_int_equal(waiting(), 0);
	*o = NEW_OP;
}

static bool exists(const char *name)
{
	struct wrep_file *f;

	if (wrep_lookup(w, name, &f))
		return false;
	wrep_file_unref(f);
	return true;
}

static void restart_from_a_snapshot(void)
{
	assert_int_equal(wrep_snapshotter_take(w, SNAPSHOT_MS), 0);
	wrep_close(w);
	restored = snapshot;
	restored_index = restored_last = snapshot_index;
	start();
	restored = NULL;
	catch_up();
	term_now++;
	lead();
}

static void database_is_written_renamed_and_removed(void **state)
{
	struct wrep_file *f;
	struct op o;

	lead();
	assert_true(wrep_delegating(w));
	f = make_database("a.db");
	expect_entry(write_transaction(f, 3, 1, &o), &o, WREP_ENTRY_COMMIT);
	close_database(f);
	expect_entry(wrep_rename(w, "a.db", "b.db", 0, &o.op), &o, WREP_ENTRY_RENAME);
	restart_from_a_snapshot();
	assert_int_equal(version("b.db"), 1);
	expect_content("b.db", 3, 1);
	expect_entry(wrep_unlink(w, "b.db", &o.op), &o, WREP_ENTRY_UNLINK);
	assert_false(exists("a.db") || exists("b.db"));
}

static void regular_file_keeps_its_attribute(void **state)
{
	const struct wrep_xattr_wish wish = {.name = "user.a", .value = "b", .size = 1};
	char found[WREP_XATTR_ROOM];
	struct op o = NEW_OP;
	struct wrep_file *f;

	lead();
	f = create_file("notes.db", O_RDWR);
	assert_int_equal(write_file(f, "text", 4, 0, &o.op), 0);
	expect_entry(sync_file(f, &o.op), &o, WREP_ENTRY_COMMIT);
	expect_entry(wrep_xattr_set(f, NULL, &wish, &o.op), &o, WREP_ENTRY_XATTR);
	close_database(f);
	restart_from_a_snapshot();
	f = open_database("notes.db");
	assert_int_equal(wrep_file_read(f, found, sizeof found, 0), 4);
	assert_int_equal(wrep_xattr_get(f, NULL, wish.name, found), 1);
	close_database(f);
}

static void names_and_settings_stay(void **state)
{
	const struct wrep_new_file as = {.mode = 0755};
	char value[WREP_SETTING_SIZE];
	struct op o = NEW_OP;
	struct wrep_file *f;

	lead();
	expect_entry(wrep_mkdir(w, "d", &as, &o.op), &o, WREP_ENTRY_MKDIR);
	expect_entry(wrep_rename(w, "d", "e", 0, &o.op), &o, WREP_ENTRY_RENAME);
	close_database(create_file("a.db", O_RDWR));
	close_database(create_file("b.db", O_RDWR));
	expect_entry(wrep_rename(w, "a.db", "b.db", RENAME_EXCHANGE, &o.op), &o, WREP_ENTRY_RENAME);
	assert_int_equal(wrep_lookup(w, "a.db", &f), 0);
	expect_entry(wrep_hard_link(f, "c.db", &o.op), &o, WREP_ENTRY_CREATE);
	wrep_file_unref(f);
	expect_entry(wrep_setting_set(w, "a", "b", &o.op), &o, WREP_ENTRY_XATTR);
	restart_from_a_snapshot();
	assert_true(exists("c.db"));
	assert_true(wrep_setting_get(w, "a", value));
	expect_entry(wrep_rmdir(w, "e", &o.op), &o, WREP_ENTRY_RMDIR);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(database_is_written_renamed_and_removed),
		TEST(regular_file_keeps_its_attribute),
		TEST(names_and_settings_stay),
	};

	return replica_run("walrepl_restarts", tests, sizeof tests / sizeof *tests);
}
