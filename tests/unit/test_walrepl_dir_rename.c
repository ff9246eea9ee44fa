/* Another node's rename of a file, or of a directory with a local file, meets a full disk, or a crash. */
#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "base/io.h"
#include "local/local.h"
#include "local/tree.h"

#define PATIENCE_MS 20000
#define AWAIT(condition)                                                        \
	do {                                                                    \
		const uint64_t until_ms = wrep_now_ms() + PATIENCE_MS;          \
		while (!(condition) && !failure[0] && wrep_now_ms() < until_ms) \
			usleep(500);                                            \
		assert_true(condition);                                         \
	} while (0)

static _Atomic bool refuses_mkdir;
static _Atomic int refuses_rename_in = -1, refusal = ENOSPC;
static _Atomic unsigned refusals, state_syncs;

int __real_mkdirat(int fd, const char *path, mode_t mode);
int __wrap_mkdirat(int fd, const char *path, mode_t mode);
int __real_renameat(int from_fd, const char *from, int to_fd, const char *to);
int __wrap_renameat(int from_fd, const char *from, int to_fd, const char *to);
int __real_fsync(int fd);
int __wrap_fsync(int fd);

static int refuse(void)
{
	refusals++;
	errno = refusal;
	return -1;
}

int __wrap_mkdirat(int fd, const char *path, mode_t mode)
{
	return refuses_mkdir && faccessat(fd, path, F_OK, 0) ? refuse()
							     : __real_mkdirat(fd, path, mode);
}

int __wrap_renameat(int from_fd, const char *from, int to_fd, const char *to)
{
	return from_fd == refuses_rename_in ? refuse() : __real_renameat(from_fd, from, to_fd, to);
}

int __wrap_fsync(int fd)
{
	state_syncs += fd == state_fd;
	return __real_fsync(fd);
}

static bool has_directory(const char *path)
{
	struct wrep_dir *dir;

	if (wrep_dir_lookup(w, path, &dir))
		return false;
	wrep_dir_unref(dir);
	return true;
}

static bool has_file(const char *path)
{
	struct wrep_file *f;

	if (wrep_lookup(w, path, &f))
		return false;
	wrep_file_unref(f);
	return true;
}

/* Returns the entry's index, which is the id of what it makes. */
static uint64_t deliver_name(enum wrep_entry_type type, uint64_t id, const char *name)
{
	struct wrep_entry e = {.type = type, .db_id = id, .mode = 0755};
	struct rlog_buf *buf;

	snprintf(e.name, sizeof(e.name), "%s", name);
	buf = wrep_entry_encode(&e);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	return index_now;
}

static void make_local(const char *path)
{
	const struct wrep_new_file as = {.mode = 0644, .flags = O_WRONLY | O_CREAT};
	struct op o = {.op.done = op_done, .result = 1};

	assert_int_equal(wrep_local_create(w, path, WREP_LOCAL_ORDINARY, &as, &o.op), 0);
	wrep_file_release(o.op.file, NULL, false);
	wrep_file_unref(o.op.file);
}

/* Returns the id of "run". */
static uint64_t make_directories(void)
{
	const uint64_t id = deliver_name(WREP_ENTRY_MKDIR, 0, "run");

	deliver_name(WREP_ENTRY_MKDIR, 0, "var");
	AWAIT(has_directory("var"));
	make_local("run/a.pid");
	return id;
}

static void new_name_under_the_same_parent_needs_no_mkdir(void **state)
{
	const uint64_t id = make_directories();

	make_local("old.pid");
	refuses_mkdir = true;
	deliver_name(WREP_ENTRY_RENAME, id, "old.pid");
	AWAIT(has_file("old.pid/a.pid"));
	assert_true(has_file("old.pid~"));
	assert_string_equal(failure, "");
}

static void move_to_another_directory_waits_for_space(void **state)
{
	const uint64_t id = make_directories();

	refuses_mkdir = true;
	deliver_name(WREP_ENTRY_RENAME, id, "var/run");
	AWAIT(refusals >= 2);
	assert_true(has_file("run/a.pid"));
	refuses_mkdir = false;
	AWAIT(has_file("var/run/a.pid"));
	AWAIT(!has_directory("run"));
	assert_string_equal(failure, "");
}

static void move_waits_for_space_in_each_tree(void **state)
{
	const uint64_t id = make_directories();
	const int trees[] = {dir_fd, shm_fd, wrep_locals_fd(w)};

	deliver_name(WREP_ENTRY_CREATE, 0, "run/notes");
	deliver_foreign(&(struct foreign){.db_id = foreign_database("run/a.db"),
					  .pages = 2,
					  .content = 1},
			1);
	wait_local_version("run/a.db", 1);
	AWAIT(has_file("run/notes"));
	refuses_rename_in = trees[0];
	deliver_name(WREP_ENTRY_RENAME, id, "var/run");
	for (size_t i = 0; i < sizeof trees / sizeof *trees; i++) {
		bool is_unmoved;

		wrep_paths_hold(w);
		refuses_rename_in = trees[i];
		refusals = 0;
		wrep_paths_let_go(w);
		AWAIT(refusals);
		wrep_paths_hold(w);
		is_unmoved = has_file("run/a.pid") && has_file("run/notes") &&
			     !faccessat(dir_fd, "run/notes", F_OK, 0) &&
			     !faccessat(shm_fd, "run", F_OK, 0);
		wrep_paths_let_go(w);
		assert_true(is_unmoved);
	}
	refuses_rename_in = -1;
	AWAIT(has_file("var/run/a.pid") && has_file("var/run/notes"));
	expect_content("var/run/a.db", 2, 1);
	assert_string_equal(failure, "");
}

/* The commit makes the file a database, so the open asks for a fence. */
static void file_opens_while_its_rename_waits_for_space(void **state)
{
	const uint64_t id = deliver_name(WREP_ENTRY_CREATE, 0, "a.tmp");

	AWAIT(has_file("a.tmp"));
	refuses_rename_in = state_fd;
	deliver_name(WREP_ENTRY_RENAME, id, "a.db");
	AWAIT(refusals);
	deliver_foreign(&(struct foreign){.db_id = id, .pages = 2, .content = 1}, 1);
	close_database(open_file("a.tmp", O_RDONLY));
	refuses_rename_in = -1;
	AWAIT(has_file("a.db"));
	wait_local_version("a.db", 1);
	expect_content("a.db", 2, 1);
	assert_string_equal(failure, "");
}

static void failure_of_the_move_itself_names_its_cause(void **state)
{
	const uint64_t id = make_directories();

	refusal = EIO;
	refuses_rename_in = dir_fd;
	deliver_name(WREP_ENTRY_RENAME, id, "old");
	AWAIT(failure[0]);
	wrep_stop(w); /* the applier has finished the text */
	assert_non_null(strstr(failure, "name=run to=old error=Input/output error; repair"));
	failure[0] = 0;
}

/* A killed process may have removed the note of a move without a sync. If it came back, the move would be repeated. */
static void start_makes_the_absence_of_a_note_durable(void **state)
{
	wrep_close(w);
	state_syncs = 0;
	start();
	assert_int_not_equal(state_syncs, 0);
}

static int remove_directories(void **state)
{
	int rc;

	refuses_mkdir = false;
	refuses_rename_in = -1;
	refusal = ENOSPC;
	refusals = 0;
	rc = teardown(state);
	wrep_remove_tree(state_fd, "local");
	for (const char *const *name = (const char *[]){"run", "var", "old.pid", NULL}; *name;
	     name++) {
		wrep_remove_tree(dir_fd, *name);
		wrep_remove_tree(shm_fd, *name);
	}
	return rc;
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(new_name_under_the_same_parent_needs_no_mkdir,
						setup, remove_directories),
		cmocka_unit_test_setup_teardown(move_to_another_directory_waits_for_space, setup,
						remove_directories),
		cmocka_unit_test_setup_teardown(move_waits_for_space_in_each_tree, setup,
						remove_directories),
		cmocka_unit_test_setup_teardown(file_opens_while_its_rename_waits_for_space, setup,
						remove_directories),
		cmocka_unit_test_setup_teardown(failure_of_the_move_itself_names_its_cause, setup,
						remove_directories),
		cmocka_unit_test_setup_teardown(start_makes_the_absence_of_a_note_durable, setup,
						remove_directories),
	};

	return replica_run("walrepl_dir_rename", tests, sizeof tests / sizeof *tests);
}
