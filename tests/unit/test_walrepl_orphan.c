/* Orphaned side files, and the copied ones that earlier releases have left. */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "local/inside.h"
#include "locals.h"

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

static bool state_has(const char *name)
{
	return faccessat(state_fd, name, F_OK, 0) == 0;
}

static void name_that_begins_with_a_space_outlasts_a_restart(void **state)
{
	struct wrep_file *found;

	wrep_close(w);
	put_state("stray-1", "frames", 1);
	put_state("stray-1.is", "left 3  a.db-wal", 1);
	start();
	assert_int_equal(wrep_local_find(w, "a.db-wal", &found), -ENOENT);
	assert_int_equal(wrep_local_find(w, " a.db-wal", &found), 0);
	wrep_file_unref(found);
}

/* A node that goes back to the previous release takes these files along. */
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
	assert_state_file("stray-7.is", "left 3 b.db-wal");
}

static void rename_that_a_crash_interrupts_replaces_its_target(void **state)
{
	static const char *const notes[] = {"stray-1.is", "stray-2.is"};
	static const char *const contents[] = {"stray-1", "stray-2"};

	for (int later = 0; later < 2; later++) { /* in both orders of the directory */
		wrep_close(w);
		for (int i = 0; i < 2; i++) {
			put_state(contents[i], i == later ? "source" : "target", 1);
			put_state(notes[i], "left 3 a.db-wal", i == later ? 2 : 1);
		}
		start();
		assert_state_file(contents[later], "source");
		assert_int_equal(faccessat(state_fd, contents[!later], F_OK, 0), -1);
		assert_int_equal(faccessat(state_fd, notes[!later], F_OK, 0), -1);
	}
}

/* Nobody could remove such a file. */
static void note_without_content_goes_at_a_restart(void **state)
{
	struct wrep_file *found;

	wrep_close(w);
	put_state("stray-1.is", "left 3 a.db-wal", 1);
	put_state("stray-2.is", "copied 3 a.db-wal", 1);
	start();
	assert_int_equal(wrep_local_find(w, "a.db-wal", &found), -ENOENT);
	assert_false(state_has("stray-1.is") || state_has("stray-2.is"));
}

/* ---- the migration -------------------------------------------------------------------------------- */

static char report[4096], errmsg[RLOG_ERRMSG_SIZE];

static void take_line(void *arg, const char *line)
{
	const size_t len = strlen(report);

	(void)snprintf(report + len, sizeof report - len, "%s\n", line);
}

static int migrate(bool only_checks)
{
	report[0] = '\0';
	return wrep_locals_migrate(&(struct wrep_migration){.data_fd = dir_fd,
							    .state_fd = state_fd,
							    .only_checks = only_checks,
							    .report = take_line},
				   errmsg);
}

static void migration_saves_each_file_that_no_database_has_left(void **state)
{
	static const char *const cases[][2] = {
		{"copied 3 d/a.db-wal", "overwritten-1/d/a.db-wal"},
		{"played 3 4 4152 2 1 77 78  b-journal", "overwritten-1/ b-journal"},
		{"copied 5 d/a.db-wal", "overwritten-2/d/a.db-wal"},
		{"copied 3 d/a.db-wal/c-wal", "overwritten-3/d/a.db-wal/c-wal"},
		{"copied 3 .dqlitefs-exchanged/e.db-wal", "overwritten-1/e.db-wal"},
		{"copied 3 ../../f.db-wal", "overwritten-1/f.db-wal"},
		{"", "overwritten-1/stray-1"}, /* a power cut has emptied the note */
	};
	struct stat st;

	wrep_close(w);
	for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
		put_state("stray-1", cases[i][1], 1);
		put_state("stray-1.is", cases[i][0], 1);
		assert_int_equal(migrate(true), 0);
		assert_string_equal(report, "");
		assert_true(state_has("stray-1") && !state_has(cases[i][1]));
		for (int run = 0; run < 2; run++) {
			assert_int_equal(migrate(false), 0);
			assert_state_file(cases[i][1], cases[i][1]);
			assert_non_null(strstr(report, cases[i][1]));
			assert_false(state_has("stray-1") || state_has("stray-1.is"));
			put_state("stray-1.is", cases[i][0], 1); /* a kill before the last step */
		}
	}
	assert_int_equal(fstatat(state_fd, cases[0][1], &st, 0), 0);
	assert_int_equal(st.st_mtime, 1);
	start();
	assert_state_file(cases[0][1], cases[0][1]);
}

static void check_of_the_migration_finds_an_unreadable_note(void **state)
{
	wrep_close(w);
	put_state("stray-1", "frames", 1);
	put_state("stray-1.is", "copied 3 a.db-wal", 1);
	assert_int_equal(mkdirat(state_fd, "stray-2.is", 0700), 0);
	assert_int_equal(migrate(true), -EISDIR);
	assert_non_null(strstr(errmsg, "stray-2.is"));
	assert_true(state_has("stray-1") && state_has("stray-1.is"));
	assert_int_equal(unlinkat(state_fd, "stray-2.is", AT_REMOVEDIR), 0);
	start();
}

static void migration_reports_local_files_that_would_be_replicated(void **state)
{
	wrep_close(w);
	assert_int_equal(mkdirat(state_fd, "local/refs", 0700), 0);
	put_state("local/refs/posix-shm", "a commit", 1);
	put_state("local/refs/posix", "a database, by its side file", 1);
	put_state("local/app.lock", "7", 1);
	assert_int_equal(migrate(false), 0);
	assert_non_null(strstr(report, "name=refs/posix-shm "));
	assert_non_null(strstr(report, "name=refs/posix "));
	assert_null(strstr(report, "app.lock"));
	assert_state_file("local/refs/posix-shm", "a commit");
	start();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(name_that_begins_with_a_space_outlasts_a_restart,
						setup, teardown),
		cmocka_unit_test_setup_teardown(files_on_disk_have_the_form_of_earlier_releases,
						setup, teardown),
		cmocka_unit_test_setup_teardown(rename_that_a_crash_interrupts_replaces_its_target,
						setup, teardown),
		cmocka_unit_test_setup_teardown(note_without_content_goes_at_a_restart, setup,
						teardown),
		cmocka_unit_test_setup_teardown(migration_saves_each_file_that_no_database_has_left,
						setup, teardown),
		cmocka_unit_test_setup_teardown(check_of_the_migration_finds_an_unreadable_note,
						setup, teardown),
		cmocka_unit_test_setup_teardown(
			migration_reports_local_files_that_would_be_replicated, setup, teardown),
	};

	return replica_run("walrepl_orphan", tests, sizeof tests / sizeof *tests);
}
