/* Hard links: their entry, their record in the manifest, and the rules of the replicated state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <stdio.h>
#include "links.h"
#include "state/side_names.h"
#include "state/state.h"

enum { FILE_ID = 1, LINK_ID, OTHER_ID, DIR_ID };

static struct wrep_replicated *replicated;
static uint64_t last_index;

/* 0 if it takes effect, else its error. */
static int apply(const struct wrep_entry *e)
{
	struct wrep_name_effect effect;

	assert_int_equal(wrep_state_change_names(replicated, ++last_index, e, &effect), 0);
	assert_int_equal(effect.verdict, effect.error ? WREP_REFUSED : WREP_TAKES_EFFECT);
	return effect.error;
}

#define EXPECT(error, kind, ...) \
	assert_int_equal(apply(&(struct wrep_entry){.type = WREP_ENTRY_##kind, __VA_ARGS__}), error)

static int set_up(void **state)
{
	replicated = wrep_state_new();
	last_index = 0;
	EXPECT(0, CREATE, .name = "file");
	EXPECT(0, CREATE, .name = "link", .link_to = FILE_ID);
	EXPECT(0, CREATE, .name = "other");
	EXPECT(0, MKDIR, .name = "dir");
	return 0;
}

static int tear_down(void **state)
{
	wrep_state_free(replicated);
	return 0;
}

static void link_needs_a_free_name_and_a_file(void **state)
{
	const uint64_t no_files[] = {last_index + 1, LINK_ID, DIR_ID, 99};

	for (size_t i = 0; i < 4; i++)
		EXPECT(WREP_OUTDATED, CREATE, .name = "dir/new", .link_to = no_files[i]);
	EXPECT(-EEXIST, CREATE, .name = "link", .link_to = OTHER_ID);
	EXPECT(0, RMDIR, .db_id = DIR_ID);
	EXPECT(0, UNLINK, .db_id = OTHER_ID);
}

static void file_does_not_go_before_its_links(void **state)
{
	EXPECT(WREP_OUTDATED, UNLINK, .db_id = FILE_ID);
	EXPECT(WREP_OUTDATED, RENAME, .db_id = OTHER_ID, .name = "file");
	EXPECT(0, RENAME, .db_id = OTHER_ID, .name = "link");
	EXPECT(0, UNLINK, .db_id = FILE_ID);
}

static void rename_within_one_file_removes_a_name_only_on_purpose(void **state)
{
	EXPECT(0, CREATE, .name = "third", .link_to = FILE_ID);
	EXPECT(WREP_OUTDATED, RENAME, .db_id = LINK_ID, .name = "third");
	EXPECT(WREP_OUTDATED, RENAME, .db_id = LINK_ID, .name = "file");
	EXPECT(WREP_OUTDATED, RENAME, .db_id = FILE_ID, .name = "link");
	EXPECT(0, RENAME, .db_id = FILE_ID, .name = "link", .condition = {true, LINK_ID, 0});
	assert_int_equal(wrep_tree_find_path(replicated->names, "link")->links, 1);
}

static void link_beyond_the_limit_changes_nothing(void **state)
{
	struct wrep_entry e = {.type = WREP_ENTRY_CREATE, .link_to = FILE_ID};

	for (int names = 2; names <= WREP_NAMES_OF_FILE_MAX; names++) {
		(void)snprintf(e.name, sizeof e.name, "%d", names);
		assert_int_equal(apply(&e), names < WREP_NAMES_OF_FILE_MAX ? 0 : -EMLINK);
	}
	EXPECT(0, UNLINK, .db_id = LINK_ID);
	assert_int_equal(apply(&e), 0);
}

#define FROM(name, below) \
	.precondition = {.is_set = true, .source_name = name, .version_below = (below)}

static void limit_on_the_version_holds_for_a_file_that_lives_on(void **state)
{
	struct wrep_version written = {.version = 2};

	wrep_state_attach(replicated, FILE_ID, &written);
	EXPECT(WREP_OUTDATED, UNLINK, .db_id = LINK_ID, FROM("link", 2));
	EXPECT(WREP_OUTDATED, RENAME, .db_id = OTHER_ID, .name = "link",
	       .condition = {true, LINK_ID, 1});
	EXPECT(WREP_OUTDATED, RENAME, .db_id = FILE_ID, .name = "link",
	       .condition = {true, LINK_ID, INT64_MAX}, FROM("file", 2));
	EXPECT(WREP_OUTDATED, RENAME, .db_id = OTHER_ID, .name = "file", .exchanges = true,
	       .condition = {true, FILE_ID, 1});
	EXPECT(0, RENAME, .db_id = OTHER_ID, .name = "file", .exchanges = true,
	       .condition = {true, FILE_ID, 2});
	EXPECT(0, UNLINK, .db_id = LINK_ID, FROM("link", 3));
}

static void replay_that_meets_a_later_version_decides_alike(void **state)
{
	const struct wrep_entry exchange = {.type = WREP_ENTRY_RENAME,
					    .db_id = OTHER_ID,
					    .name = "file",
					    .exchanges = true,
					    .condition = {true, FILE_ID, 1}};
	struct wrep_version written = {.version = 2};

	wrep_state_attach(replicated, FILE_ID, &written);
	assert_int_not_equal(apply(&exchange), 0);
	replicated->multi.judged_until = last_index-- + 1;
	assert_int_not_equal(apply(&exchange), 0);
	assert_int_equal(apply(&exchange), 0); /* the manifest does not list this one */
}

#define NAMED(name) .precondition = {.is_set = true, .has_long_names = true, .source_name = name}

static void directory_and_database_exclude_each_other_from_level_8(void **state)
{
	struct wrep_version database = {.sum.page_count = 1}, empty = {0};
	struct wrep_change first = {.v = &empty, .e = {.db_id = OTHER_ID, .page_count = 1}};

	wrep_state_attach(replicated, FILE_ID, &database);
	EXPECT(-EPERM, MKDIR, .name = "file-wal", NAMED(""));
	EXPECT(-EPERM, RENAME, .db_id = DIR_ID, .name = "link-journal", NAMED("dir"));
	EXPECT(0, MKDIR, .name = "file-wal");
	EXPECT(0, MKDIR, .name = "other-shm", NAMED(""));
	EXPECT(-EPERM, RENAME, .db_id = FILE_ID, .name = "other", NAMED("file"));
	assert_false(wrep_side_names_bar_commit(replicated, &first));
	first.e.checks_directories = true;
	assert_true(wrep_side_names_bar_commit(replicated, &first));
	EXPECT(0, RENAME, .db_id = FILE_ID, .name = "other");
}

static void entry_keeps_its_bytes(void **state)
{
	static const uint8_t bytes[] = {14, 7, 1, 0, 0, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0, 'b'};
	struct wrep_entry e = {.type = WREP_ENTRY_CREATE, .link_to = 5, .name = "b"};
	struct rlog_buf *buf = wrep_entry_encode(&e);

	assert_int_equal(buf->len, sizeof bytes);
	assert_memory_equal(buf->data, bytes, sizeof bytes);
	assert_int_equal(wrep_entry_decode(buf, &e), 0);
	assert_int_equal(e.link_to, 5);
	assert_string_equal(e.name, "b");
	for (size_t at = 1; at <= 8; at++) {
		buf->data[at] ^= 5;
		assert_int_equal(wrep_entry_decode(buf, &e), -EBADMSG);
		buf->data[at] ^= 5;
	}
	rlog_buf_unref(buf);
}

static int restore_link_to(uint64_t file_id)
{
	struct wrep_manifest_db d = {.name = "new",
				     .id = 9,
				     .is_hard_link = true,
				     .link_to = file_id};
	struct wrep_manifest m = {.dbs = &d, .count = 1};
	struct rlog_buf *buf = wrep_manifest_encode(&m);
	int rc = wrep_manifest_decode(buf, &m);

	assert_int_equal(rlog_get32(buf->data + 4), 8);
	if (!rc)
		rc = wrep_state_restore_file(replicated, m.dbs, NULL);
	wrep_manifest_clear(&m);
	rlog_buf_unref(buf);
	return rc;
}

static void manifest_restores_a_link_only_to_an_older_file(void **state)
{
	assert_int_equal(restore_link_to(10), -EBADMSG);
	assert_int_equal(restore_link_to(0), -EBADMSG);
	assert_int_equal(restore_link_to(DIR_ID), -EBADMSG);
	assert_int_equal(restore_link_to(OTHER_ID), 0);
	EXPECT(WREP_OUTDATED, UNLINK, .db_id = OTHER_ID);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(link_needs_a_free_name_and_a_file),
		TEST(file_does_not_go_before_its_links),
		TEST(rename_within_one_file_removes_a_name_only_on_purpose),
		TEST(link_beyond_the_limit_changes_nothing),
		TEST(limit_on_the_version_holds_for_a_file_that_lives_on),
		TEST(replay_that_meets_a_later_version_decides_alike),
		TEST(directory_and_database_exclude_each_other_from_level_8),
		TEST(entry_keeps_its_bytes),
		TEST(manifest_restores_a_link_only_to_an_older_file),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
