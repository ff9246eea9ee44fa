/* Whose files are open: holds, what keeps a database open beyond them, what is found when it is opened
 * again, and descriptors that run out. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>
#include "apply/opening.h"
#include "base/phase.h"
#include "base/report.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"
#include "db/files.h"
#include "db/sync.h"
#include "db/table.h"
#include "file/file.h"
#include "snapshot/snapshotter.h"
#include "txn/commit.h"
#include "txn/streaming.h"
#include "txn/txn.h"

#define MANY 100 /* more than may stay open for want of a sync */

static char dir[] = "/tmp/wrep-idle-XXXXXX";
static struct wrep w;

static void nothing_of_database(struct wrep_db *db)
{
}

static unsigned damages;

static void count_damage(struct wrep *replica, const char *reason, struct wrep_db *damaged)
{
	damages++;
}

static const struct wrep_up up = {
	.damaged = count_damage,
	.db_closing = nothing_of_database,
	.db_freed = nothing_of_database,
	.housekeeping_due = wrep_snapshotter_wake,
};
static struct wrep_db *db;
static unsigned lines;

static void host_log(void *ctx, char level, const char *line)
{
	lines++;
}

static int open_backing(const char *name)
{
	int fd = openat(w.config.data_fd, name, O_RDWR | O_CREAT | O_CLOEXEC, 0600);

	assert_true(fd >= 0);
	return fd;
}

static struct wrep_db *make(const char *name, uint64_t id)
{
	struct wrep_db *made = wrep_db_new(&w, name, id);

	assert_non_null(made);
	assert_int_equal(wrep_db_place_file(made, WREP_DB, open_backing(name), 0), 0);
	wrep_db_close_unpinned(made);
	return made;
}

static void remove_all(void)
{
	struct wrep_db **all;
	size_t count;

	assert_int_equal(wrep_db_all(&w, &all, &count), 0);
	for (size_t i = 0; i < count; i++) {
		for (int k = 0; k < 4; k++) {
			char name[WREP_NAME_MAX + 16];

			wrep_db_backing_name(all[i], k, name);
			unlinkat(wrep_dir_fd(&w, k), name, 0);
			wrep_db_forget_file(all[i], k);
		}
		wrep_db_remove(all[i]);
		wrep_db_unref(all[i]);
	}
	free(all);
}

static int setup(void **state)
{
	(void)state;
	memset(&w, 0, sizeof(w));
	w.config.data_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	w.config.shm_fd = w.config.state_fd = w.config.data_fd;
	w.config.host.log = host_log;
	pthread_mutex_init(&w.lock, NULL);
	w.up = &up;
	lines = 0;
	if (w.config.data_fd < 0 || wrep_report_new(&w) || wrep_tables_new(&w) ||
	    wrep_pins_new(&w) || wrep_txns_new(&w) || wrep_snapshotter_new(&w))
		return -1;
	db = make("a.db", 1);
	return 0;
}

static int teardown(void **state)
{
	(void)state;
	remove_all();
	wrep_snapshotter_free(&w);
	wrep_pins_free(&w);
	wrep_txns_free(&w);
	wrep_tables_free(&w);
	wrep_report_free(&w);
	pthread_mutex_destroy(&w.lock);
	close(w.config.data_fd);
	return 0;
}

static bool is_open(enum wrep_kind kind)
{
	return db->files[kind] && db->files[kind]->fd >= 0;
}

static void add(enum wrep_kind kind)
{
	char name[WREP_NAME_MAX + 16];
	struct wrep_file *f;

	wrep_db_backing_name(db, kind, name);
	close(open_backing(name));
	f = wrep_db_file(db, kind);
	assert_non_null(f);
	wrep_file_unref(f);
}

/* In the place of libc's: the kernel tells a descriptor of an error in writing back once, whoever asks first. */
static int write_back_error;

int sync_file_range(int fd, off_t offset, off_t len, unsigned flags)
{
	errno = write_back_error;
	write_back_error = 0;
	return errno ? -1 : 0;
}

static void host_fatal(void *ctx, const char *line)
{
	assert_non_null(strstr(line, "cannot sync a database file name=a.db"));
	(*(unsigned *)ctx)++;
}

static void error_in_writing_back_is_a_sync_that_failed(void **state)
{
	const enum wrep_kind kinds[] = {WREP_DB, WREP_WAL};
	struct wrep_synced s = {0};
	unsigned told = 0;

	w.config.host.fatal = host_fatal;
	w.config.host_ctx = &told;
	add(WREP_WAL);
	assert_int_equal(wrep_db_pin(db, false), 0);
	wrep_synced_take(db, &s, true);
	assert_int_equal(wrep_db_sync(db, &s), 0);
	for (int i = 0; i < 2; i++) {
		assert_int_equal(ftruncate(db->files[kinds[i]]->fd, 1 << 20), 0);
		write_back_error = EIO;
		assert_int_equal(wrep_db_sync(db, &s), -EIO);
		assert_int_equal(write_back_error, 0);
		assert_int_equal(ftruncate(db->files[kinds[i]]->fd, 0), 0);
	}
	assert_int_equal(told, 1); /* the node ends with the first */
	wrep_synced_drop(db, &s);
	w.config.host.fatal = NULL;
}

static void files_are_open_while_held(void **state)
{
	struct stat before, after;

	assert_false(is_open(WREP_DB));
	add(WREP_WAL); /* found while idle, as by a listing */
	assert_false(is_open(WREP_WAL));
	assert_null(db->capture);
	assert_int_equal(wrep_db_pin(db, false), 0);
	assert_int_equal(wrep_db_pin(db, false), 0);
	add(WREP_JOURNAL);
	assert_true(is_open(WREP_DB) && is_open(WREP_WAL) && is_open(WREP_JOURNAL));
	assert_non_null(db->capture);
	assert_int_equal(wrep_file_stat(db->files[WREP_DB], &before), 0);
	wrep_db_unpin(db);
	assert_true(is_open(WREP_DB));
	wrep_db_unpin(db);
	assert_false(is_open(WREP_DB) || is_open(WREP_WAL) || is_open(WREP_JOURNAL));
	assert_null(db->capture);
	/* asked for its attributes it stays closed */
	assert_int_equal(wrep_file_stat(db->files[WREP_DB], &after), 0);
	assert_int_equal(before.st_ino, after.st_ino);
	assert_false(is_open(WREP_DB));
	assert_int_equal(wrep_db_pin(db, false), 0);
	assert_true(is_open(WREP_DB) && is_open(WREP_WAL) && is_open(WREP_JOURNAL));
	wrep_db_unpin(db);
}

static void another_file_under_the_name_is_not_opened(void **state)
{
	close(open_backing("other"));
	assert_int_equal(renameat(w.config.data_fd, "other", w.config.data_fd, "a.db"), 0);
	assert_int_equal(wrep_db_pin(db, true), -ENOENT);
	assert_false(is_open(WREP_DB));
	assert_int_equal(db->pins, 0);
	unlinkat(w.config.data_fd, "a.db", 0);
	assert_int_equal(wrep_db_pin(db, true), -ENOENT);
	assert_int_equal(symlinkat("a.db-journal", w.config.data_fd, "a.db"), 0);
	assert_int_equal(wrep_db_pin(db, true), -ENOENT);
}

static void side_file_that_is_gone_is_forgotten(void **state)
{
	add(WREP_WAL);
	add(WREP_JOURNAL);
	unlinkat(w.config.data_fd, "a.db-wal", 0);
	assert_int_equal(wrep_db_pin(db, true), 0);
	assert_null(db->files[WREP_WAL]);
	assert_null(db->capture);
	assert_true(is_open(WREP_JOURNAL));
	wrep_db_unpin(db);
}

static void removed_file_is_closed_by_its_last_user(void **state)
{
	struct wrep_file *f;

	assert_int_equal(wrep_db_pin(db, false), 0);
	f = wrep_file_ref(db->files[WREP_DB]);
	assert_int_equal(wrep_file_opened(f, 0, true, 0), 0);
	wrep_db_unpin(db);
	wrep_db_forget_file(db, WREP_DB);
	assert_true(f->fd >= 0);
	wrep_file_unpin(f);
	assert_int_equal(f->fd, -1);
	/* The kernel still knows it, but nobody can open it any more. */
	assert_int_equal(wrep_file_opened(f, 0, true, 0), -ESTALE);
	assert_int_equal(db->pins, 0);
	wrep_file_unref(f);
}

static void idle_file_that_is_removed_is_closed_at_once(void **state)
{
	struct wrep_file *f;

	db->sync.unsynced = true;
	assert_int_equal(wrep_db_pin(db, false), 0);
	wrep_db_unpin(db);
	f = wrep_file_ref(db->files[WREP_DB]);
	assert_true(f->fd >= 0);
	wrep_db_forget_file(db, WREP_DB);
	assert_int_equal(f->fd, -1);
	wrep_file_unref(f);
}

static void unfinished_business_keeps_files_open(void **state)
{
	struct wrep_commit pending;

	assert_int_equal(wrep_db_pin(db, true), 0);
	db->pending = &pending;
	wrep_db_unpin(db);
	assert_true(is_open(WREP_DB));
	assert_int_equal(wrep_overlay_open(&db->overlay, w.config.data_fd, 0), 0);
	db->pending = NULL;
	wrep_db_settled(db);
	assert_true(is_open(WREP_DB));
	wrep_txn_drop(db, WREP_TXN_IDLE);
	assert_false(is_open(WREP_DB));

	assert_int_equal(wrep_db_pin(db, true), 0);
	db->local.lost = true;
	wrep_db_unpin(db);
	assert_true(is_open(WREP_DB));
}

static void unsynced_files_stay_open_up_to_a_number(void **state)
{
	struct wrep_db *dbs[MANY];
	unsigned open_count = 0;
	char name[32];

	for (unsigned i = 0; i < MANY; i++) {
		snprintf(name, sizeof(name), "b%u.db", i);
		dbs[i] = make(name, i + 2);
		assert_int_equal(wrep_db_pin(dbs[i], true), 0);
		dbs[i]->sync.unsynced = true;
		wrep_db_unpin(dbs[i]);
		assert_true(dbs[i]->files[WREP_DB]->fd >= 0);
	}
	assert_true(wrep_unsynced_many(&w));
	assert_int_equal(wrep_db_pin(dbs[0], true), 0); /* the oldest is in use again */
	wrep_unsynced_trim(&w);
	assert_false(wrep_unsynced_many(&w));
	for (unsigned i = 0; i < MANY; i++)
		open_count += dbs[i]->files[WREP_DB]->fd >= 0;
	assert_in_range(open_count, 1, MANY / 2);
	assert_true(dbs[0]->sync.unsynced && dbs[0]->files[WREP_DB]->fd >= 0);
	assert_false(dbs[1]->sync.unsynced);
	assert_int_equal(dbs[1]->files[WREP_DB]->fd, -1);
	assert_true(dbs[MANY - 1]->sync.unsynced && dbs[MANY - 1]->files[WREP_DB]->fd >= 0);
	/* A durable point comes. */
	dbs[0]->sync.unsynced = false;
	wrep_db_unpin(dbs[0]);
	assert_int_equal(dbs[0]->files[WREP_DB]->fd, -1);
}

/* Under a low limit the upper half of the descriptors is spare. */
static void spare_from(int fd)
{
	struct rlimit usual;

	assert_int_equal(getrlimit(RLIMIT_NOFILE, &usual), 0);
	assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){2 * (rlim_t)fd, usual.rlim_max}),
			 0);
	wrep_pins_free(&w);
	assert_int_equal(wrep_pins_new(&w), 0);
	assert_int_equal(setrlimit(RLIMIT_NOFILE, &usual), 0);
}

static void last_descriptors_are_not_for_applications(void **state)
{
	int next = open_backing("next");

	close(next);
	unlinkat(w.config.data_fd, "next", 0);
	spare_from(next);
	assert_int_equal(wrep_db_pin(db, false), -EMFILE);
	assert_int_equal(db->pins, 0);
	assert_false(is_open(WREP_DB));
	assert_int_equal(wrep_db_pin(db, true), 0);
	/* Open already: nothing is to be had. */
	assert_int_equal(wrep_db_pin(db, false), 0);
	wrep_db_unpin(db);
	wrep_db_unpin(db);
	spare_from(next + 1);
	assert_int_equal(wrep_db_pin(db, false), 0);
	wrep_db_unpin(db);
}

static void shortage_is_told_now_and_then(void **state)
{
	assert_true(wrep_out_of_descriptors(&w, -EMFILE, "a.db"));
	assert_true(wrep_out_of_descriptors(&w, -ENFILE, "a.db"));
	assert_int_equal(lines, 1);
	assert_false(wrep_out_of_descriptors(&w, -ENOSPC, "a.db"));
	assert_false(wrep_out_of_descriptors(&w, 0, "a.db"));
}

/* A regular file that was a database can keep the record of a side file in a directory that it has left. */
static void side_file_whose_directory_has_become_a_file_is_gone(void **state)
{
	struct wrep_db *moved = wrep_db_new(&w, "d/b.db", 2);

	assert_int_equal(wrep_db_place_file(moved, WREP_JOURNAL, -1, 1), 0);
	close(open_backing("d"));

	assert_int_equal(wrep_db_pin(moved, true), 0);
	assert_null(moved->files[WREP_JOURNAL]);
	wrep_db_unpin(moved);
	assert_int_equal(unlinkat(w.config.data_fd, "d", 0), 0);
}

static void missing_file_is_no_damage_once_the_node_stops(void **state)
{
	struct stat st;

	wrep_phase_init(&w.phase);
	assert_int_equal(unlinkat(w.config.data_fd, "a.db", 0), 0);
	assert_int_equal(wrep_db_file_stat(db->files[WREP_DB], &st), -EBADMSG);
	assert_int_equal(damages, 1);

	wrep_phase_close(&w);
	assert_int_equal(wrep_db_file_stat(db->files[WREP_DB], &st), -ESTALE);
	assert_int_equal(damages, 1);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(files_are_open_while_held, setup, teardown),
		cmocka_unit_test_setup_teardown(error_in_writing_back_is_a_sync_that_failed, setup,
						teardown),
		cmocka_unit_test_setup_teardown(another_file_under_the_name_is_not_opened, setup,
						teardown),
		cmocka_unit_test_setup_teardown(side_file_that_is_gone_is_forgotten, setup,
						teardown),
		cmocka_unit_test_setup_teardown(removed_file_is_closed_by_its_last_user, setup,
						teardown),
		cmocka_unit_test_setup_teardown(idle_file_that_is_removed_is_closed_at_once, setup,
						teardown),
		cmocka_unit_test_setup_teardown(unfinished_business_keeps_files_open, setup,
						teardown),
		cmocka_unit_test_setup_teardown(unsynced_files_stay_open_up_to_a_number, setup,
						teardown),
		cmocka_unit_test_setup_teardown(last_descriptors_are_not_for_applications, setup,
						teardown),
		cmocka_unit_test_setup_teardown(shortage_is_told_now_and_then, setup, teardown),
		cmocka_unit_test_setup_teardown(side_file_whose_directory_has_become_a_file_is_gone,
						setup, teardown),
		cmocka_unit_test_setup_teardown(missing_file_is_no_damage_once_the_node_stops, setup, teardown),
	};
	int failed;

	if (!mkdtemp(dir))
		return 1;
	failed = cmocka_run_group_tests(tests, NULL, NULL);
	rmdir(dir);
	return failed;
}
