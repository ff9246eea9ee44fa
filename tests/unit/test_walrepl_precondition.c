/* Entries with preconditions: their encoding, and what the replicated state makes of them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>
#include "../rig/state_rig.h"

static struct state_rig *rig;
static uint64_t last_index;

static int set_up(void **state)
{
	rig = state_rig_new();
	last_index = 0;
	return 0;
}

static int tear_down(void **state)
{
	state_rig_free(rig);
	return 0;
}

/* Returns the entry's index. */
static uint64_t apply(const struct wrep_entry *e)
{
	struct rlog_buf *buf = wrep_entry_encode(e);

	assert_int_equal(state_rig_apply(rig, (struct wrep_log_position){++last_index, 1}, buf),
			 WREP_TAKES_EFFECT);
	rlog_buf_unref(buf);
	return last_index;
}

static struct wrep_entry entry(enum wrep_entry_type type, uint64_t id, const char *name)
{
	struct wrep_entry e = {.type = type, .db_id = id};

	snprintf(e.name, sizeof e.name, "%s", name);
	return e;
}

static uint64_t change(enum wrep_entry_type type, uint64_t id, const char *name)
{
	const struct wrep_entry e = entry(type, id, name);

	return apply(&e);
}

static struct wrep_entry assuming(struct wrep_entry e, struct wrep_precondition precondition)
{
	e.precondition = precondition;
	e.precondition.is_set = true;
	return e;
}

static void expect_refusal(const struct wrep_entry *e, int error)
{
	const uint64_t hash = state_rig_hash(rig);
	struct wrep_name_effect effect;

	assert_int_equal(wrep_state_change_names(rig->state, ++last_index, e, &effect), 0);
	assert_int_equal(effect.verdict, WREP_REFUSED);
	assert_int_equal(effect.error, error);
	assert_int_equal(state_rig_hash(rig), hash);
}

#define ASSUMING(type, id, name, ...) \
	assuming(entry(WREP_ENTRY_##type, id, name), (struct wrep_precondition){__VA_ARGS__})

/* ---- rules --------------------------------------------------------------------------------------- */

static void file_that_has_moved_is_neither_removed_nor_renamed(void **state)
{
	const uint64_t dir = change(WREP_ENTRY_MKDIR, 0, "d");
	const uint64_t file = change(WREP_ENTRY_CREATE, 0, "a");
	const struct wrep_entry removal = ASSUMING(UNLINK, file, "", .source_name = "a");
	const struct wrep_entry move = ASSUMING(RENAME, file, "c", .source_name = "a");
	const struct wrep_entry inside =
		ASSUMING(UNLINK, file, "", .source_dir = dir, .source_name = "a");

	change(WREP_ENTRY_RENAME, file, "ab");
	expect_refusal(&removal, WREP_OUTDATED);
	expect_refusal(&move, WREP_OUTDATED);
	change(WREP_ENTRY_RENAME, file, "d/a");
	expect_refusal(&removal, WREP_OUTDATED);
	change(WREP_ENTRY_RENAME, dir, "e"); /* its directory may move */
	apply(&inside);
	expect_refusal(&inside, WREP_OUTDATED);
}

static void removal_of_a_later_version_is_refused(void **state)
{
	const uint64_t file = change(WREP_ENTRY_CREATE, 0, "a");
	struct wrep_entry e = ASSUMING(UNLINK, file, "", .source_name = "a", .version_below = 3);

	wrep_state_version(rig->state, file)->version = 3;
	expect_refusal(&e, WREP_OUTDATED);
	e.precondition.version_below = 4;
	apply(&e);
}

static void new_name_goes_into_no_other_directory(void **state)
{
	const uint64_t dir = change(WREP_ENTRY_MKDIR, 0, "d");
	const uint64_t file = change(WREP_ENTRY_CREATE, 0, "a");
	const struct wrep_entry all[] = {
		ASSUMING(CREATE, 0, "d/file", .target_dir = dir),
		ASSUMING(MKDIR, 0, "d/dir", .target_dir = dir),
		ASSUMING(RENAME, file, "d/moved", .source_name = "a", .target_dir = dir),
	};
	const struct wrep_entry deeper = ASSUMING(CREATE, 0, "d/dir/file", .target_dir = dir);

	change(WREP_ENTRY_RENAME, dir, "e");
	change(WREP_ENTRY_MKDIR, 0, "d");
	for (size_t i = 0; i < sizeof all / sizeof *all; i++)
		expect_refusal(&all[i], WREP_OUTDATED);
	change(WREP_ENTRY_RENAME, dir, "d");
	for (size_t i = 0; i < sizeof all / sizeof *all; i++)
		apply(&all[i]);
	expect_refusal(&deeper, WREP_OUTDATED);
}

static void call_is_not_repeated_while_its_directory_lives_elsewhere(void **state)
{
	const uint64_t a = change(WREP_ENTRY_MKDIR, 0, "a"), b = change(WREP_ENTRY_MKDIR, 0, "b");
	const struct wrep_entry removal = ASSUMING(RMDIR, b, "", .source_name = "b");
	const struct wrep_entry over =
		ASSUMING(RENAME, a, "b", .source_name = "a", .replaced_dir = b);

	change(WREP_ENTRY_RENAME, b, "c");
	expect_refusal(&removal, -ENOENT);
	expect_refusal(&over, -ESTALE);
	change(WREP_ENTRY_RMDIR, b, "");
	expect_refusal(&removal, WREP_OUTDATED);
	apply(&over);
}

/* ---- encoding ------------------------------------------------------------------------------------ */

static int decode(const struct wrep_entry *e, size_t cut_bytes, struct wrep_entry *out)
{
	struct rlog_buf *buf = wrep_entry_encode(e);
	int rc;

	buf->len -= cut_bytes < buf->len ? cut_bytes : buf->len;
	rc = wrep_entry_decode(buf, out);
	rlog_buf_unref(buf);
	return rc;
}

static void precondition_is_decoded_as_it_was_encoded(void **state)
{
	struct wrep_entry e = ASSUMING(RENAME, 7, "d/to", .source_dir = 1ULL << 40, .target_dir = 5,
				       .replaced_dir = 6);
	struct wrep_entry back;

	memset(e.precondition.source_name, 'n', 255);
	e.condition = (struct wrep_rename_condition){true, 8, 9};
	assert_int_equal(decode(&e, 0, &back), 0);
	assert_int_equal(back.db_id, 7);
	assert_string_equal(back.name, "d/to");
	assert_int_equal(back.condition.version, 9);
	assert_string_equal(back.precondition.source_name, e.precondition.source_name);
	assert_int_equal(back.precondition.source_dir, 1ULL << 40);
	assert_int_equal(back.precondition.target_dir, 5);
	assert_int_equal(back.precondition.replaced_dir, 6);
	for (size_t cut = 1; cut < 400; cut++)
		assert_int_equal(decode(&e, cut, &back), -EBADMSG);
}

static void precondition_that_does_not_suit_its_entry_is_refused(void **state)
{
	const struct wrep_entry all[] = {
		ASSUMING(UNLINK, 1, "", .source_name = ""),
		ASSUMING(UNLINK, 1, "", .source_name = "a/b"),
		ASSUMING(UNLINK, 1, "", .source_name = "a", .target_dir = 1),
		ASSUMING(RMDIR, 1, "", .source_name = "a", .version_below = 1),
		ASSUMING(UNLINK, 1, "", .source_name = "a", .version_below = 1, .is_played = true),
		ASSUMING(RMDIR, 1, "", .source_name = "a", .has_long_names = true,
			 .is_played = true),
		ASSUMING(CREATE, 0, "a", .source_name = "a"),
		ASSUMING(MKDIR, 0, "a", .replaced_dir = 1),
		ASSUMING(MKDIR, 0, "a", .xattr_flags = XATTR_CREATE),
		ASSUMING(XATTR, 1, "user.a", .xattr_flags = 4),
		ASSUMING(SETATTR, 1, "", .source_name = ""),
	};
	struct wrep_entry back;

	for (size_t i = 0; i < sizeof all / sizeof *all; i++)
		assert_int_equal(decode(&all[i], 0, &back), -EBADMSG);
}

#define STATE_TEST(test) cmocka_unit_test_setup_teardown(test, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		STATE_TEST(file_that_has_moved_is_neither_removed_nor_renamed),
		STATE_TEST(removal_of_a_later_version_is_refused),
		STATE_TEST(new_name_goes_into_no_other_directory),
		STATE_TEST(call_is_not_repeated_while_its_directory_lives_elsewhere),
		cmocka_unit_test(precondition_is_decoded_as_it_was_encoded),
		cmocka_unit_test(precondition_that_does_not_suit_its_entry_is_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
