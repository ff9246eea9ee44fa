/* Side files that are copied into the mount. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "local/inside.h"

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
	assert_int_equal(journal->local->orphan.state, WREP_ORPHAN_BROKEN);

	assert_int_equal(truncate_file(journal, 0, &o.op), 0);
	assert_int_equal(write_file(journal, "whole", 5, 0, &o.op), 0);
	assert_int_equal(flush_file(journal, &o.op), 0);
	assert_int_equal(journal->local->orphan.state, WREP_ORPHAN_COPIED);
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
	assert_int_equal(wrep_local_find(w, "a.db-wal", &found), -ENOENT);
	assert_int_equal(wrep_local_find(w, " a.db-wal", &found), 0);
	wrep_file_unref(found);
}

static void put_state(const char *name, const char *text, time_t mtime_s)
{
	const int fd = openat(state_fd, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

	assert_int_equal(write(fd, text, strlen(text)), strlen(text));
	assert_int_equal(futimens(fd, (struct timespec[]){{mtime_s, 0}, {mtime_s, 0}}), 0);
	assert_int_equal(close(fd), 0);
}

static void assert_state_file(const char *name, const char *text)
{
	const int fd = openat(state_fd, name, O_RDONLY | O_CLOEXEC);
	char found[64] = "";

	assert_true(read(fd, found, sizeof found - 1) > 0);
	assert_string_equal(found, text);
	assert_int_equal(close(fd), 0);
}

/* A node that goes back to an earlier release takes these files along. */
static void files_on_disk_have_the_form_of_earlier_releases(void **state)
{
	struct op o = {.op.done = op_done, .result = 1};

	wrep_close(w);
	put_state("stray-7", "frames", 1);
	put_state("stray-7.is", "left 3 a.db-wal", 1);
	start();
	catch_up();
	lead();
	assert_int_equal(wrep_rename(w, "a.db-wal", "b.db-wal", 0, &o.op), 0);
	assert_state_file("stray-7", "frames");
	assert_state_file("stray-7.is", "copied 3 b.db-wal");
}

static void rename_that_a_crash_interrupts_replaces_its_target(void **state)
{
	static const char *const notes[] = {"stray-1.is", "stray-2.is"};
	static const char *const contents[] = {"stray-1", "stray-2"};

	for (int later = 0; later < 2; later++) { /* in both orders of the directory */
		wrep_close(w);
		for (int i = 0; i < 2; i++) {
			put_state(contents[i], i == later ? "source" : "target", 1);
			put_state(notes[i], "copied 3 a.db-wal", i == later ? 2 : 1);
		}
		start();
		assert_state_file(contents[later], "source");
		assert_int_equal(faccessat(state_fd, contents[!later], F_OK, 0), -1);
		assert_int_equal(faccessat(state_fd, notes[!later], F_OK, 0), -1);
	}
}

/* Such a file would block its database, and nobody could remove it. */
static void note_without_content_goes_at_a_restart(void **state)
{
	struct wrep_file *found;

	wrep_close(w);
	put_state("stray-1.is", "copied 3 a.db-wal", 1);
	start();
	assert_int_equal(wrep_local_find(w, "a.db-wal", &found), -ENOENT);
	assert_int_equal(faccessat(state_fd, "stray-1.is", F_OK, 0), -1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		/* From level 8 on, a copy is a replicated file. */
		TEST_AT_LEVEL(copy_with_a_failed_write_is_not_complete_until_it_is_begun_again, 7),
		TEST_AT_LEVEL(name_that_begins_with_a_space_outlasts_a_restart, 7),
		cmocka_unit_test_setup_teardown(files_on_disk_have_the_form_of_earlier_releases,
						setup, teardown),
		cmocka_unit_test_setup_teardown(rename_that_a_crash_interrupts_replaces_its_target,
						setup, teardown),
		cmocka_unit_test_setup_teardown(note_without_content_goes_at_a_restart, setup,
						teardown),
	};

	return replica_run("walrepl_orphan", tests, sizeof tests / sizeof *tests);
}
