/* A node at each format level (format.h): it does what the level allows, and writes nothing that members of that level cannot
 * read. The rig checks the level of every entry that it delivers. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include "../rig/foreign.h"
#include "bytes.h"
#include "cluster_settings.h"
#include "links.h"
#include "snapshot/snapshotter.h"

#define NEW_OP ((struct op){.op.done = op_done, .result = 1})
#define FILES_LEVEL 3U
#define XATTR_LEVEL 5U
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

/* Below `level` the node leaves it to raftlog to refuse the entry. */
static void expect_entry_from(unsigned level, int rc, struct op *o, enum wrep_entry_type type)
{
	struct rlog_request *req;

	if (format_level >= level) {
		expect_entry(rc, o, type);
		return;
	}
	assert_int_equal(rc, WREP_PENDING);
	req = take();
	assert_int_equal(req->format, level);
	req->error = -ENOTSUP;
	end(req, RLOG_REFUSED);
	assert_true(wait_op(o) < 0);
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

/* The version of the manifest must be one that the level has (record/manifest.c). */
static void restart_from_a_snapshot(void)
{
	const unsigned level = format_level;

	assert_int_equal(wrep_snapshotter_take(w, SNAPSHOT_MS), 0);
	wrep_close(w);
	assert_in_range(rlog_get32(snapshot->data + 4), 3, level < 3 ? 3 : level < 5 ? 4 : level);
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
	assert_int_equal(wrep_delegating(w), format_level >= RLOG_FORMAT_DELEGATIONS);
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

static void regular_file_and_its_attribute_need_their_levels(void **state)
{
	const struct wrep_xattr_wish wish = {.name = "user.a", .value = "b", .size = 1};
	char found[WREP_XATTR_ROOM];
	struct op o = NEW_OP;
	struct wrep_file *f;

	lead();
	f = create_file("notes.db", O_RDWR);
	assert_int_equal(write_file(f, "text", 4, 0, &o.op), 0);
	expect_entry_from(FILES_LEVEL, sync_file(f, &o.op), &o, WREP_ENTRY_COMMIT);
	expect_entry_from(XATTR_LEVEL, wrep_xattr_set(f, NULL, &wish, &o.op), &o, WREP_ENTRY_XATTR);
	close_database(f);
	restart_from_a_snapshot();
	f = open_database("notes.db");
	assert_int_equal(wrep_file_read(f, found, sizeof found, 0),
			 format_level >= FILES_LEVEL ? 4 : 0);
	assert_int_equal(wrep_xattr_get(f, NULL, wish.name, found),
			 format_level >= XATTR_LEVEL ? 1 : -ENODATA);
	close_database(f);
}

/* The node itself refuses such a request below `level`, with `error`. */
static void expect_refusal_below(unsigned level, int error, int rc, struct op *o)
{
	assert_int_equal(rc, format_level >= level ? WREP_PENDING : error);
	assert_int_equal(waiting(), format_level >= level);
	if (waiting()) {
		deliver(true);
		assert_int_equal(wait_op(o), 0);
	}
	*o = NEW_OP;
}

static void names_and_settings_need_their_levels(void **state)
{
	const struct wrep_new_file as = {.mode = 0755};
	char value[WREP_SETTING_SIZE];
	struct op o = NEW_OP;
	struct wrep_file *f;

	lead();
	expect_entry(wrep_mkdir(w, "d", &as, &o.op), &o, WREP_ENTRY_MKDIR);
	expect_refusal_below(WREP_DIR_RENAME_LEVEL, -EXDEV, wrep_rename(w, "d", "e", 0, &o.op), &o);
	close_database(create_file("a.db", O_RDWR));
	close_database(create_file("b.db", O_RDWR));
	expect_refusal_below(RLOG_FORMAT_NAMES, -EINVAL,
			     wrep_rename(w, "a.db", "b.db", RENAME_EXCHANGE, &o.op), &o);
	assert_int_equal(wrep_lookup(w, "a.db", &f), 0);
	expect_refusal_below(RLOG_FORMAT_NAMES, -EPERM, wrep_hard_link(f, "c.db", &o.op), &o);
	wrep_file_unref(f);
	expect_refusal_below(RLOG_FORMAT_SETTINGS, -EOPNOTSUPP,
			     wrep_setting_set(w, "a", "b", &o.op), &o);
	restart_from_a_snapshot();
	assert_int_equal(exists("c.db"), format_level >= RLOG_FORMAT_NAMES);
	assert_int_equal(wrep_setting_get(w, "a", value), format_level >= RLOG_FORMAT_SETTINGS);
	expect_entry(wrep_rmdir(w, format_level >= WREP_DIR_RENAME_LEVEL ? "e" : "d", &o.op), &o,
		     WREP_ENTRY_RMDIR);
}

/* The upgrade of the last member raises the level under an application that has its database open. */
static void writer_goes_on_while_the_level_rises(void **state)
{
	struct wrep_file *f;
	struct op o;

	lead();
	f = make_database("a.db");
	for (uint8_t level = 1; level <= RLOG_FORMAT_LEVEL; level++) {
		format_level = level;
		lead(); /* the same view again */
		expect_entry(write_transaction(f, 2, level, &o), &o, WREP_ENTRY_COMMIT);
		expect_content("a.db", 2, level);
	}
	assert_true(wrep_delegating(w));
	close_database(f);
}

int main(void)
{
	static const struct CMUnitTest at_each_level[] = {
		cmocka_unit_test(database_is_written_renamed_and_removed),
		cmocka_unit_test(regular_file_and_its_attribute_need_their_levels),
		cmocka_unit_test(names_and_settings_need_their_levels),
	};
	enum {
		EACH = sizeof at_each_level / sizeof *at_each_level,
		COUNT = EACH * RLOG_FORMAT_LEVEL
	};
	struct CMUnitTest tests[COUNT + 1] = {
		[COUNT] = TEST_AT_LEVEL(writer_goes_on_while_the_level_rises, 1)};
	static char names[COUNT][96];
	static unsigned levels[COUNT];

	for (unsigned i = 0; i < COUNT; i++) {
		const struct CMUnitTest *test = &at_each_level[i % EACH];

		levels[i] = 1 + i / EACH;
		snprintf(names[i], sizeof names[i], "%s (level %u)", test->name, levels[i]);
		tests[i] = (struct CMUnitTest){names[i], test->test_func, setup_at_level, teardown,
					       &levels[i]};
	}
	return replica_run("walrepl_levels", tests, COUNT + 1);
}
