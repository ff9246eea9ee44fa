/* Programs that take none of SQLite's locks (cp, rsync) write a database: one transaction, up to the close. */
#include <errno.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "db/db.h"
#include "kind/role.h"

#define PAGES 3u

static struct wrep_file *copied;

/* The answer to a call of the program that copies. */
static struct op call(void)
{
	return (struct op){.op = {.done = op_done, .tid = 7}, .result = 1};
}

/* `cp -p`, up to the close: it writes all pages and sets the times. */
static int write_copy(uint8_t content, struct op *o)
{
	struct wrep_attr times = {.valid = WREP_ATTR_TIMES, .atime.tv_sec = 1, .mtime.tv_sec = 2};
	uint8_t page[PAGE];

	for (uint32_t pgno = 1; pgno <= PAGES; pgno++) {
		*o = call();
		fill_page(page, pgno, content);
		assert_int_equal(write_file(copied, page, PAGE, (uint64_t)(pgno - 1) * PAGE, &o->op),
				 0);
	}
	*o = call();
	return wrep_file_setattr(copied, &times, &o->op);
}

static void make_closed_database(void)
{
	struct wrep_file *f;
	struct op o;

	locker = 0;
	lead();
	f = make_database("a.db");
	assert_int_equal(write_transaction(f, PAGES, 1, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	close_database(f);
}

/* `cp -p` over a database, up to the close. */
static void copy(uint8_t content)
{
	struct op o;

	make_closed_database();
	copied = open_file("a.db", O_WRONLY | O_TRUNC);
	assert_int_equal(write_copy(content, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_SETATTR);
	assert_int_equal(wait_op(&o), 0);
}

static void expect_times(time_t mtime)
{
	struct stat st;

	assert_int_equal(fstatat(dir_fd, "a.db", &st, 0), 0);
	assert_int_equal(st.st_mtim.tv_sec, mtime);
}

static void copy_is_one_transaction_and_keeps_its_times(void **state)
{
	struct op o = call();

	(void)state;
	copy(5);
	assert_int_equal(flush_file(copied, &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	while (!waiting())
		usleep(500);
	assert_int_equal(o.result, 1);
	assert_int_equal(deliver(true), WREP_ENTRY_SETATTR);
	assert_int_equal(wait_op(&o), 0);
	expect_content("a.db", PAGES, 5);
	expect_times(2);
	close_database(copied);
}

/* The attributes of a new file go just ahead of its content, and the commit carries the time. */
static void copy_to_a_new_name_waits_only_for_its_close(void **state)
{
	struct op o;

	lead();
	copied = create_file("a.db", O_WRONLY | O_TRUNC);
	assert_int_equal(write_copy(5, &o), 0);
	assert_int_equal(waiting(), 0);
	assert_int_equal(flush_file(copied, &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_SETATTR);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	expect_content("a.db", PAGES, 5);
	expect_times(2);
	close_database(copied);
}

/* Who copied must not take what is committed for refused. */
static void copy_whose_times_cannot_be_set_again_is_committed_all_the_same(void **state)
{
	static const enum rlog_outcome outcomes[] = {RLOG_REFUSED, RLOG_UNKNOWN};

	(void)state;
	for (unsigned i = 0; i < 2; i++) {
		struct op o = call();

		copy(5);
		assert_int_equal(flush_file(copied, &o.op), WREP_PENDING);
		assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
		while (!waiting())
			usleep(500);
		end(take(), outcomes[i]);
		assert_int_equal(wait_op(&o), 0);
		expect_content("a.db", PAGES, 5);
		close_database(copied);
		teardown(state);
		setup(state);
	}
}

static enum wrep_hold hides_descriptors(void *ctx, pid_t tid, struct wrep_file *file)
{
	return WREP_HOLD_UNKNOWN;
}

/* The Raft loop must not have to wait for this. */
static pid_t reads_all_locks(void *ctx, struct wrep_file *file, uint64_t byte)
{
	const struct timespec limit = {.tv_sec = time(NULL) + 20};

	assert_int_equal(pthread_mutex_timedlock(&file->db->lock, &limit), 0);
	pthread_mutex_unlock(&file->db->lock);
	return locker;
}

static int write_or_truncate(struct wrep_op *op)
{
	uint8_t page[PAGE];

	op->tid = 7;
	fill_page(page, 2, 1);
	return locker ? write_file(copied, page, PAGE, PAGE, op) : truncate_file(copied, PAGE, op);
}

static void hidden_writer_is_told_from_a_copier_outside_the_lock(void **state)
{
	(void)state;
	for (int has_lock = 0; has_lock < 2; has_lock++) {
		struct op o;

		make_closed_database();
		w->config.host.hold_of = hides_descriptors;
		w->config.host.lock_holder = reads_all_locks;
		copied = open_file("a.db", O_RDWR);
		locker = has_lock ? 7 : 0;
		serve(&o, write_or_truncate);
		assert_int_equal(wait_op(&o), 0);
		assert_int_equal(wrep_has_role(handle_of(copied), WREP_ROLE_SQLITE), has_lock);
		close_database(copied);
		teardown(state);
		setup(state);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(copy_to_a_new_name_waits_only_for_its_close, setup,
						teardown),
		cmocka_unit_test_setup_teardown(copy_is_one_transaction_and_keeps_its_times, setup,
						teardown),
		cmocka_unit_test_setup_teardown(
			copy_whose_times_cannot_be_set_again_is_committed_all_the_same, setup,
			teardown),
		cmocka_unit_test_setup_teardown(
			hidden_writer_is_told_from_a_copier_outside_the_lock, setup, teardown),
	};

	return replica_run("copy", tests, sizeof tests / sizeof *tests);
}
