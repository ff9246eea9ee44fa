/* Databases that lag behind the log: what comes for them goes into their backlogs, and a restart finds it there. */
#include <dirent.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "../rig/replica_rig.h"
#include "db/backlog.h"
#include "db/db.h"
#include "db/table.h"
#include "record/manifest.h"
#include "snapshot/snapshotter.h"

static struct wrep_file *a;
static uint64_t a_id;

/* a.db at version 1, and a reader of it that is in the way: its descriptor. */
static int lagging(void)
{
	struct foreign t = {.pages = 3, .content = 3};
	int fd;

	a_id = t.db_id = foreign_database("a.db");
	a = open_database("a.db");
	deliver_foreign(&t, 1);
	wait_local_version("a.db", 1);
	fd = lock_out("a.db");
	return fd;
}

/* Versions from `base_version` + 1 on, each with that content. */
static void deliver_more(uint64_t base_version, const char *contents)
{
	struct foreign t = {.db_id = a_id, .base_version = base_version};

	for (; *contents; contents++, t.base_version++) {
		t.content = (uint8_t)*contents;
		t.pages = 2 + (uint8_t)*contents % 4;
		deliver_foreign(&t, 1);
	}
}

static unsigned pages_of(char content)
{
	return 2 + (uint8_t)content % 4;
}

/* Backlogs in the state directory. */
static unsigned files(void)
{
	DIR *names = fdopendir(dup(state_fd));
	struct dirent *entry;
	unsigned count = 0;

	rewinddir(names);
	while ((entry = readdir(names)))
		count += strncmp(entry->d_name, "backlog-", 8) == 0;
	closedir(names);
	return count;
}

/* What the last manifest says of a.db. */
static struct wrep_manifest_db told(void)
{
	struct wrep_manifest m;
	struct wrep_manifest_db d;

	assert_int_equal(wrep_manifest_decode(snapshot, &m), 0);
	wrep_manifest_sort(&m);
	d = *wrep_manifest_find(&m, a_id);
	wrep_manifest_clear(&m);
	return d;
}

/* Two points: the first finds that something is kept out, the second does not wait for it any more. */
static void take_points(void)
{
	for (int i = 0; i < 2; i++)
		assert_int_equal(wrep_snapshotter_take(w, 30000), 0);
}

/* Power fails: what is on the disk now, and the last snapshot, is all that the next one has. */
static void crash(int reader)
{
	char command[512];

	/* The replica ends as if it were killed: nothing that it does from now on is seen. */
	snprintf(command, sizeof(command),
		 "rm -rf %s-saved && mkdir %s-saved && cp -a %s %s-saved/data && "
		 "cp -a %s-state %s-saved/state",
		 replica_dir, replica_dir, replica_dir, replica_dir, replica_dir, replica_dir);
	assert_int_equal(system(command), 0);
	restored = rlog_buf_ref(snapshot);
	restored_index = snapshot_index;
	restored_last = index_now;
	if (reader >= 0)
		close(reader);
	wrep_file_unref(a); /* not released: there is nothing left to release it to */
	wrep_close(w);
	snprintf(command, sizeof(command),
		 "cd %s-saved && find %s %s-state -mindepth 1 -delete && "
		 "cp -a data/. %s && cp -a state/. %s-state && rm -rf %s-saved",
		 replica_dir, replica_dir, replica_dir, replica_dir, replica_dir, replica_dir);
	assert_int_equal(system(command), 0);
	start();
	rlog_buf_unref(restored);
	restored = NULL;
}

static void point_goes_past_what_is_kept_out(void **state)
{
	int reader = lagging();

	(void)state;
	deliver_more(1, "pqr");
	take_points();
	assert_int_equal(snapshot_index, index_now);
	assert_int_equal(told().version, 4);
	assert_int_equal(told().backlog, 3);
	assert_int_equal(files(), 1);
	expect_content("a.db", 3, 3);
	/* and nothing is lost when the reader goes */
	deliver_more(4, "s");
	close(reader);
	wait_local_version("a.db", 5);
	expect_content("a.db", pages_of('s'), 's');
	assert_int_equal(wrep_snapshotter_take(w, 30000), 0);
	assert_int_equal(told().backlog, 0);
	assert_int_equal(files(), 0);
	close_database(a);
}

static void restart_finds_what_was_kept_out(void **state)
{
	int reader = lagging();

	(void)state;
	deliver_more(1, "pqr");
	take_points();
	crash(reader);
	expect_content("a.db", pages_of('r'), 'r');
	assert_int_equal(version("a.db"), 4);
	deliver_more(4, "s"); /* the log goes on behind the snapshot */
	catch_up();
	wait_local_version("a.db", 5);
	expect_content("a.db", pages_of('s'), 's');
	assert_int_equal(failure[0], 0);
	/* the next point needs no backlog */
	while (!wrep_is_ready(w))
		usleep(500);
	assert_int_equal(wrep_snapshotter_take(w, 30000), 0);
	assert_int_equal(told().backlog, 0);
	assert_int_equal(files(), 0);
}

static void restart_in_the_middle_of_catching_up_ends_right(void **state)
{
	int reader = lagging();

	(void)state;
	deliver_more(1, "pqr");
	take_points();
	close(reader);
	wait_local_version("a.db", 4); /* the manifest still tells of the backlog */
	deliver_more(4, "st");
	wait_local_version("a.db", 6);
	assert_int_equal(files(), 1);
	crash(-1);
	expect_content("a.db", pages_of('r'), 'r');
	index_now -= 2; /* delivered again */
	deliver_more(4, "st");
	catch_up();
	wait_local_version("a.db", 6);
	expect_content("a.db", pages_of('t'), 't');
}

static void second_time_of_lagging_has_a_backlog_of_its_own(void **state)
{
	int reader = lagging();

	(void)state;
	deliver_more(1, "pq");
	take_points();
	close(reader);
	wait_local_version("a.db", 3);
	reader = lock_out("a.db");
	deliver_more(3, "rs");
	take_points();
	assert_int_equal(told().version, 5);
	assert_int_equal(told().backlog, 2);
	assert_int_equal(files(), 1);
	crash(reader);
	expect_content("a.db", pages_of('s'), 's');
}

static void damaged_backlog_is_no_database(void **state)
{
	int reader = lagging(), fd;
	char name[64];

	(void)state;
	deliver_more(1, "pq");
	take_points();
	snprintf(name, sizeof(name), "backlog-%llu-2", (unsigned long long)a_id);
	fd = openat(state_fd, name, O_WRONLY);
	assert_true(fd >= 0);
	assert_int_equal(pwrite(fd, "x", 1, 50), 1); /* a page number */
	close(fd);
	crash(reader);
	catch_up();
	while (!strstr(last_error, "a.db")) /* it is to be fetched */
		usleep(500);
}

static void queue_that_is_full_of_what_is_kept_out_has_room_again(void **state)
{
	struct foreign t = {.pages = 3, .content = 'o'}, mine = {.pages = 200, .content = 'p'};
	int reader = lagging();

	(void)state;
	t.db_id = foreign_database("b.db");
	mine.db_id = a_id;
	for (mine.base_version = 1; mine.base_version < 100; mine.base_version++)
		deliver_foreign(&mine, 1); /* it waits while the queue is full */
	deliver_foreign(&t, 1);
	wait_local_version("b.db", 1);
	expect_content("a.db", 3, 3);
	close(reader);
	wait_local_version("a.db", 100);
	expect_content("a.db", 200, 'p');
	close_database(a);
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)
	const struct CMUnitTest tests[] = {
		TEST(point_goes_past_what_is_kept_out),
		TEST(restart_finds_what_was_kept_out),
		TEST(restart_in_the_middle_of_catching_up_ends_right),
		TEST(second_time_of_lagging_has_a_backlog_of_its_own),
		TEST(damaged_backlog_is_no_database),
		TEST(queue_that_is_full_of_what_is_kept_out_has_room_again),
	};

	return replica_run("backlog", tests, sizeof(tests) / sizeof(tests[0]));
}
