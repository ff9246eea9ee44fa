/* Writers pause so that the lead can go: who is in a transaction ends it, and nobody begins one. The test is an application
 * that takes SQLite's lock, and raftlog. */
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>
#include "../rig/replica_rig.h"
#include "base/work.h"
#include "base/wrep.h"
#include "db/db.h"

#define SOON_MS 20u
#define LONG_MS 20000u

/* As SQLite does before it writes to a database with a rollback journal. The descriptor that has the lock; -EAGAIN. */
static int begin_to_write(const char *name)
{
	struct flock lock = {.l_type = F_WRLCK,
			     .l_whence = SEEK_SET,
			     .l_start = WREP_WRITER_BYTE,
			     .l_len = 1};
	int fd = openat(dir_fd, name, O_RDWR | O_CLOEXEC);

	assert_true(fd >= 0);
	if (fcntl(fd, F_OFD_SETLK, &lock) == 0)
		return fd;
	assert_int_equal(errno, EAGAIN);
	close(fd);
	return -EAGAIN;
}

static void wait_until_writable(const char *name)
{
	int fd;

	while ((fd = begin_to_write(name)) < 0)
		usleep(500);
	close(fd);
}

static void writer_ends_his_transaction_and_nobody_begins_one(void **state)
{
	struct wrep_file *f;
	int fd;

	(void)state;
	lead();
	f = make_database("a.db");
	fd = begin_to_write("a.db");
	assert_true(fd >= 0);
	assert_int_equal(wrep_pause_writers(w, SOON_MS), -EBUSY);
	close(fd);
	wait_until_writable("a.db"); /* the attempt has changed nothing */
	assert_int_equal(wrep_pause_writers(w, LONG_MS), 0);
	assert_int_equal(begin_to_write("a.db"), -EAGAIN);
	assert_false(wrep_may_write(w));
	wrep_resume_writers(w);
	wait_until_writable("a.db");
	assert_true(wrep_may_write(w));
	close_database(f);
}

static void pause_covers_a_database_whose_backing_file_is_removed(void **state)
{
	struct wrep_file *f;

	lead();
	f = make_database("a.db");
	assert_int_equal(unlinkat(dir_fd, "a.db", 0), 0);
	assert_int_equal(wrep_pause_writers(w, LONG_MS), 0);
	assert_int_equal(begin_to_write("a.db"), -EAGAIN);
	wrep_resume_writers(w);
	wait_until_writable("a.db");
	close_database(f);
}

static void pause_fails_while_a_database_cannot_be_locked(void **state)
{
	struct wrep_file *f;

	lead();
	f = make_database("a.db");
	assert_int_equal(renameat(dir_fd, "a.db", dir_fd, "aside"), 0);
	assert_int_equal(mkdirat(dir_fd, "a.db", 0700), 0);
	assert_int_equal(wrep_pause_writers(w, SOON_MS), -EBUSY);
	assert_int_equal(unlinkat(dir_fd, "a.db", AT_REMOVEDIR), 0);
	assert_int_equal(renameat(dir_fd, "aside", dir_fd, "a.db"), 0);
	assert_int_equal(wrep_pause_writers(w, LONG_MS), 0);
	assert_int_equal(begin_to_write("a.db"), -EAGAIN);
	wrep_resume_writers(w);
	close_database(f);
}

/* Its entry was on its way when the others had paused. */
static void database_that_comes_into_a_pause_cannot_be_written(void **state)
{
	struct op o = {.op.done = op_done, .result = 1};

	(void)state;
	lead();
	assert_int_equal(wrep_create(w, "b.db",
				     &(struct wrep_new_file){.mode = 0644, .flags = O_CREAT}, false,
				     &o.op),
			 WREP_PENDING);
	assert_int_equal(wrep_pause_writers(w, LONG_MS), 0);
	assert_int_equal(deliver(true), WREP_ENTRY_CREATE);
	assert_int_equal(wait_op(&o), 0);
	look_for_journal("b.db");
	assert_int_equal(begin_to_write("b.db"), -EAGAIN);
	wrep_resume_writers(w);
	wait_until_writable("b.db");
	close_database(o.op.file);
}

/* An application that writes whenever it gets the lock. */
struct application {
	struct wrep_db *db;
	_Atomic bool stop;
	_Atomic unsigned wrote, refused;
};

static void *write_all_the_time(void *arg)
{
	struct application *a = arg;

	while (!a->stop) {
		int fd = begin_to_write("a.db");
		bool fenced;

		if (fd < 0) {
			sched_yield();
			continue;
		}
		pthread_mutex_lock(&a->db->lock);
		fenced = wrep_db_is_fenced(a->db);
		pthread_mutex_unlock(&a->db->lock);
		a->wrote++;
		a->refused += fenced;
		close(fd);
	}
	return NULL;
}

/* What it writes is refused as long as the fence is thought to be closed. */
static void who_gets_the_lock_behind_a_pause_may_write(void **state)
{
	struct application a = {0};
	struct wrep_file *f;
	pthread_t thread;

	(void)state;
	lead();
	f = make_database("a.db");
	a.db = f->db;
	assert_int_equal(pthread_create(&thread, NULL, write_all_the_time, &a), 0);
	for (unsigned i = 0; i < 500; i++) {
		const unsigned before = a.wrote;

		assert_int_equal(wrep_pause_writers(w, LONG_MS), 0);
		wrep_resume_writers(w);
		while (a.wrote == before)
			usleep(50);
	}
	a.stop = true;
	pthread_join(thread, NULL);
	assert_int_equal(a.refused, 0);
	close_database(f);
}

static void who_does_not_lead_has_no_writers_to_pause(void **state)
{
	struct rlog_view view = {.role = RLOG_FOLLOWER, .term = 2, .leader_id = 2};

	(void)state;
	assert_int_equal(wrep_pause_writers(w, LONG_MS), -EROFS);
	lead();
	assert_int_equal(wrep_pause_writers(w, LONG_MS), 0);
	show_view(&view); /* it has gone */
	wrep_resume_writers(w);
	assert_int_equal(wrep_pause_writers(w, LONG_MS), -EROFS);
	assert_false(wrep_may_write(w));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(writer_ends_his_transaction_and_nobody_begins_one,
						setup, teardown),
		cmocka_unit_test_setup_teardown(database_that_comes_into_a_pause_cannot_be_written,
						setup, teardown),
		cmocka_unit_test_setup_teardown(who_gets_the_lock_behind_a_pause_may_write, setup,
						teardown),
		TEST_SINGLE(writer_ends_his_transaction_and_nobody_begins_one),
		TEST_SINGLE(database_that_comes_into_a_pause_cannot_be_written),
		TEST_SINGLE(pause_covers_a_database_whose_backing_file_is_removed),
		TEST_SINGLE(pause_fails_while_a_database_cannot_be_locked),
		TEST_SINGLE(who_does_not_lead_has_no_writers_to_pause),
	};

	return replica_run("pause", tests, sizeof tests / sizeof *tests);
}
