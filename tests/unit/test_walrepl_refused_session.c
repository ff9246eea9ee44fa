/* SQLite without a journal writes pages under its EXCLUSIVE lock, and one of them is refused: nothing is left of the others
 * when it hears of that. The test is SQLite, or a program that uploads a database. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "base/work.h"
#include "db/db.h"
#include "sqlite/formats.h"
#include "txn/abort.h"

#define PAGES 8u
#define SQLITE 7

static struct wrep_file *file;

static int write_page(uint32_t pgno, uint8_t content, struct op *o)
{
	uint8_t page[PAGE];
	int rc;

	fill_page(page, pgno, content);
	do { /* as the mount does */
		*o = (struct op){.op = {.done = op_done, .tid = SQLITE}, .result = 1};
		rc = write_file(file, page, PAGE, (uint64_t)(pgno - 1) * PAGE, &o->op);
		if (rc == WREP_PENDING)
			rc = wait_op(o);
	} while (rc == WREP_AGAIN);
	return rc;
}

/* What any reader gets. */
static void expect_shown(uint8_t content)
{
	uint8_t page[PAGE], wanted[PAGE];

	for (uint32_t pgno = 1; pgno <= PAGES; pgno++) {
		fill_page(wanted, pgno, content);
		assert_int_equal(wrep_file_read(file, page, PAGE, (uint64_t)(pgno - 1) * PAGE),
				 PAGE);
		assert_memory_equal(page, wanted, PAGE);
	}
}

/* A database of that content, and a writer that has its lock and has written pages `first` to 5. */
static void begin(uint32_t first)
{
	struct op o;

	locker = 0;
	lead();
	file = make_database("a.db");
	assert_int_equal(write_transaction(file, PAGES, 1, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	expect_shown(1);
	locker = SQLITE;
	for (uint32_t pgno = first; pgno <= 5; pgno++)
		assert_int_equal(write_page(pgno, 2, &o), 0);
}

/* It syncs, and lets go of its lock. */
static void commit(void)
{
	struct op o = {.op = {.done = op_done, .tid = SQLITE}, .result = 1};

	assert_int_equal(sync_file(file, &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	locker = 0;
}

/* Between two transactions it lets go of its lock, unless locking_mode=EXCLUSIVE. */
static void take_lock_again(void)
{
	wrep_lock_called(w, &(struct wrep_lock_call){.number = 1,
						     .first = WREP_SHARED_FIRST,
						     .last = WREP_SHARED_FIRST + 509,
						     .type = F_WRLCK});
}

/* It has not lost the file: its next transaction is one like any other. */
static void commit_the_next(void)
{
	struct op o;

	take_lock_again();
	for (uint32_t pgno = 1; pgno <= PAGES; pgno++)
		assert_int_equal(write_page(pgno, 3, &o), 0);
	commit();
	expect_content("a.db", PAGES, 3);
	close_database(file);
}

static int refuse(size_t len, struct op *o)
{
	*o = (struct op){.op = {.done = op_done, .tid = SQLITE}, .result = 1};
	o->op.handle = handle_of(file);
	return wrep_file_refuse_bytes(file, len, -ENOMEM, &o->op);
}

static void refused_page_takes_the_others_along(void **state)
{
	struct op o;

	(void)state;
	begin(2);
	assert_int_equal(refuse(PAGE, &o), -ENOMEM);
	assert_true(o.op.forget_file);
	expect_shown(1);
	commit_the_next();
}

/* SQLite does not look at the result, and commits. */
static void refused_attempt_to_make_the_file_longer_changes_nothing(void **state)
{
	struct op o;

	(void)state;
	begin(2);
	assert_int_equal(refuse(1, &o), -ENOMEM);
	assert_false(o.op.forget_file);
	assert_int_equal(write_page(1, 2, &o), 0);
	for (uint32_t pgno = 6; pgno <= PAGES; pgno++)
		assert_int_equal(write_page(pgno, 2, &o), 0);
	expect_shown(2);
	commit();
	expect_content("a.db", PAGES, 2);
	close_database(file);
}

/* With page 1 a transaction may have ended, and been read. The rollback shows that none has. */
static void rollback_of_a_refused_commit_costs_nobody_the_file(void **state)
{
	struct op o;

	(void)state;
	begin(1);
	assert_int_equal(refuse(PAGE, &o), -ENOMEM);
	assert_true(o.op.forget_file);
	for (uint32_t pgno = 5; pgno; pgno--)
		assert_int_equal(write_page(pgno, 1, &o), 0);
	o = (struct op){.op = {.done = op_done, .tid = SQLITE}, .result = 1};
	assert_int_equal(sync_file(file, &o.op), 0);
	assert_int_equal(waiting(), 0);
	expect_shown(1);
	commit_the_next();
}

/* There may be other transactions in the session, which have ended: whoever has the file open loses it. */
static void expect_loss(uint32_t first)
{
	struct op o;
	uint8_t page[PAGE];

	begin(first);
	assert_int_equal(refuse(PAGE, &o), -ENOMEM);
	assert_true(o.op.forget_file);
	assert_int_equal(write_page(6, 2, &o), -EIO);
	while (wrep_file_read(file, page, PAGE, 0) >= 0)
		usleep(500);
	assert_int_equal(write_page(6, 2, &o), -EIO);
	locker = 0;
	close_database(file);
	expect_content("a.db", PAGES, 1);
}

static void refused_commit_that_is_not_rolled_back_costs_all_the_file(void **state)
{
	(void)state;
	expect_loss(1);
}

static void refused_page_of_who_keeps_its_lock_costs_all_the_file(void **state)
{
	(void)state;
	expect_loss(2);
}

/* Another process, which has no lock and has written nothing. */
static void refused_write_of_another_process_takes_nothing_along(void **state)
{
	struct wrep_handle other = {.flags = O_RDWR};
	struct op o = {.op = {.done = op_done, .handle = &other, .tid = SQLITE + 1}, .result = 1};

	(void)state;
	begin(1);
	assert_int_equal(wrep_file_refuse_bytes(file, PAGE, -ENOMEM, &o.op), -ENOMEM);
	assert_false(o.op.forget_file);
	for (uint32_t pgno = 6; pgno <= PAGES; pgno++)
		assert_int_equal(write_page(pgno, 2, &o), 0);
	expect_shown(2);
	commit();
	close_database(file);
}

/* With synchronous=OFF it writes the next transaction while the last one waits for Raft; and the daemon ends. */
static void refused_page_leaves_alone_what_waits_for_raft(void **state)
{
	struct op o;

	(void)state;
	begin(1);
	for (uint32_t pgno = 6; pgno <= PAGES; pgno++)
		assert_int_equal(write_page(pgno, 2, &o), 0);
	take_lock_again();
	while (!waiting())
		usleep(500);
	assert_int_equal(refuse(PAGE, &o), -ENOMEM);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	wait_local_version("a.db", 2);
	expect_content("a.db", PAGES, 2);
	locker = 0;
	close_database(file);
}

static _Atomic bool applier_is_held;

static void stand_still(struct wrep *replica, struct wrep_work *work)
{
	for (applier_is_held = true; applier_is_held;)
		usleep(500);
}

static void hold_applier(void)
{
	static const struct wrep_work_ops ops = {.name = "stand still", .run = stand_still};

	wrep_queue_push(w->queue, wrep_work_make(sizeof(struct wrep_work), &ops));
	while (!applier_is_held)
		usleep(500);
}

/* SQLite's rollback begins with a truncation. If the mount refuses that, SQLite releases its lock and restores no page. */
static void refused_truncation_takes_the_spilled_pages_along(void **state)
{
	uint8_t page[PAGE];
	bool forgets;
	struct op o;

	begin(2);
	assert_false(wrep_file_refuse_request(file, &(struct wrep_handle){.flags = O_RDWR}));
	hold_applier();
	forgets = wrep_file_refuse_request(file, handle_of(file));
	wrep_file_read(file, page, PAGE, PAGE);
	applier_is_held = false;
	assert_true(forgets);
	assert_int_equal(page[0], 1);
	while (wrep_file_read(file, page, PAGE, 0) >= 0)
		usleep(500);
	/* The kernel may still have the pages when a revoked writer gets its first error. */
	assert_int_equal(write_page(6, 2, &o), -EIO);
	assert_true(o.op.forget_file);
	locker = 0;
	close_database(file);
	assert_int_equal(waiting(), 0);
	expect_content("a.db", PAGES, 1);
}

/* The daemon stops in the middle of a commit, and the applier is busy. */
static void page_refused_during_an_abort_takes_the_others_along(void **state)
{
	uint8_t page[PAGE];
	struct op o;
	int rc;

	begin(1);
	hold_applier();
	wrep_txns_hide_uncommitted(w);
	rc = write_page(6, 2, &o);
	wrep_file_read(file, page, PAGE, PAGE);
	applier_is_held = false;
	assert_int_equal(rc, -EIO);
	assert_true(o.op.forget_file);
	assert_int_equal(page[0], 1);
	locker = 0;
	close_database(file);
}

static void open_for_upload(void)
{
	locker = 0;
	lead();
	file = create_file("a.db", O_WRONLY);
}

static void expect_failed_upload(void)
{
	struct op o = {.op = {.done = op_done, .tid = SQLITE}, .result = 1};
	uint8_t page[PAGE];

	assert_int_equal(wrep_file_read(file, page, PAGE, 0), 0);
	assert_int_equal(truncate_file(file, 0, &o.op), 0); /* it may clean up */
	assert_int_equal(flush_file(file, &o.op), -EIO);
	close_database(file);
}

static void upload_does_not_continue_behind_lost_pages(void **state)
{
	struct op o;

	open_for_upload();
	assert_int_equal(write_page(1, 1, &o), 0);
	wrep_txn_abort_plain(file->db);
	assert_int_equal(write_page(2, 1, &o), -EIO);
	expect_failed_upload();
}

/* The first page waits for the commit of the truncation, and retries it once. It fails before and after the rollback. */
static void upload_does_not_begin_behind_a_failed_truncation(void **state)
{
	struct op o = {.op = {.done = op_done, .tid = SQLITE}, .result = 1};
	uint8_t page[PAGE];

	open_for_upload();
	pthread_mutex_lock(&file->db->lock);
	file->db->sender.may_return = true;
	pthread_mutex_unlock(&file->db->lock);
	assert_int_equal(truncate_file(file, 0, &o.op), 0);
	fill_page(page, 1, 1);
	assert_int_equal(write_file(file, page, PAGE, 0, &o.op), WREP_AGAIN);
	struct rlog_request *truncation = take();

	end(truncation, RLOG_UNKNOWN);
	assert_int_equal(write_file(file, page, PAGE, 0, &o.op), WREP_AGAIN);
	end(take(), RLOG_UNKNOWN);
	assert_int_equal(write_file(file, page, PAGE, 0, &o.op), -EIO);
	wrep_txn_abort_plain(file->db);
	assert_int_equal(write_page(1, 1, &o), -EIO);
	expect_failed_upload();
}

/* The daemon stops, and refuses the close. */
static void refused_request_discards_a_partial_upload(void **state)
{
	uint8_t page[PAGE];
	struct op o;

	open_for_upload();
	assert_int_equal(write_page(1, 1, &o), 0);
	wrep_file_refuse_request(file, handle_of(file));
	assert_int_equal(write_page(2, 1, &o), -EIO);
	while (wrep_file_read(file, page, PAGE, 0))
		usleep(1000);
	expect_failed_upload();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(refused_page_takes_the_others_along, setup,
						teardown),
		cmocka_unit_test_setup_teardown(
			refused_attempt_to_make_the_file_longer_changes_nothing, setup, teardown),
		cmocka_unit_test_setup_teardown(rollback_of_a_refused_commit_costs_nobody_the_file,
						setup, teardown),
		cmocka_unit_test_setup_teardown(
			refused_commit_that_is_not_rolled_back_costs_all_the_file, setup, teardown),
		cmocka_unit_test_setup_teardown(
			refused_page_of_who_keeps_its_lock_costs_all_the_file, setup, teardown),
		cmocka_unit_test_setup_teardown(
			refused_write_of_another_process_takes_nothing_along, setup, teardown),
		cmocka_unit_test_setup_teardown(page_refused_during_an_abort_takes_the_others_along,
						setup, teardown),
		cmocka_unit_test_setup_teardown(refused_truncation_takes_the_spilled_pages_along,
						setup, teardown),
		cmocka_unit_test_setup_teardown(refused_page_leaves_alone_what_waits_for_raft,
						setup, teardown),
		cmocka_unit_test_setup_teardown(upload_does_not_continue_behind_lost_pages, setup,
						teardown),
		cmocka_unit_test_setup_teardown(upload_does_not_begin_behind_a_failed_truncation,
						setup, teardown),
		cmocka_unit_test_setup_teardown(refused_request_discards_a_partial_upload, setup,
						teardown),
	};

	return replica_run("refused_session", tests, sizeof tests / sizeof *tests);
}
