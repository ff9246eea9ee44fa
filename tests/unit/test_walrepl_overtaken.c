/* The applier does something to a database between two steps of an application. The test is SQLite. */
#include <errno.h>
#include <fcntl.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "../rig/replica_wal.h"
#include "apply/opening.h"
#include "base/phase.h"
#include "db/db.h"
#include "sqlite/formats.h"

#define PAGES 4u
#define SQLITE 7

/* It has written all pages, and has yet to end its journal, in one of three ways. */
static void what_was_taken_back_is_not_acknowledged(void **state)
{
	struct op o = {.op = {.done = op_done, .tid = SQLITE}, .result = 1};
	static const uint8_t zeros[28];
	struct wrep_file *file, *journal;
	uint8_t page[PAGE];
	int rc;

	(void)state;
	lead();
	file = make_database("a.db");
	assert_int_equal(write_uncommitted(file, PAGES, 1), 0);
	assert_int_equal(wrep_lookup(w, "a.db-journal", &journal), 0);
	assert_int_equal(wrep_file_open(journal, O_RDWR, false, &o.op), 0);
	wrep_unmounted(w);
	while (wrep_file_read(file, page, PAGE, 0) >= 0)
		usleep(500);
	assert_int_equal(truncate_file(journal, 0, &o.op), -EIO);
	assert_int_equal(write_file(journal, zeros, sizeof zeros, 0, &o.op), -EIO);
	while ((rc = wrep_unlink(w, "a.db-journal", &o.op)) == -EIO)
		usleep(500);
	assert_int_equal(rc, -ENOENT);
	close_database(journal);
	close_database(file);
}

/* Where another node leads by now, the same content was copied over the database. */
static void commit_without_pages_passes_an_undecided_one(void **state)
{
	const struct wrep_new_file new = {.mode = 0644, .flags = O_RDWR | O_CREAT};
	struct wrep_wal_header header = {.page_size = PAGE, .salt = {1, 2}};
	struct wrep_wal_frame frame = {.pgno = 2, .page_count = PAGES};
	struct wrep_entry e = {.type = WREP_ENTRY_COMMIT,
			       .commit_mode = WREP_COMMIT_REPLACE,
			       .base_version = 1,
			       .page_size = PAGE,
			       .page_count = PAGES};
	uint8_t bytes[32 + 24 + PAGE];
	struct wrep_file *file, *wal;
	struct rlog_buf *buf;
	struct op o;

	(void)state;
	lead();
	file = make_database("a.db");
	assert_int_equal(write_transaction(file, PAGES, 1, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	o = (struct op){.op.done = op_done, .result = 1};
	assert_int_equal(wrep_create(w, "a.db-wal", &new, false, &o.op), 0);
	wal = o.op.file;
	wal_header_encode(&header, bytes);
	fill_page(bytes + 32 + 24, 2, 2);
	wal_frame_encode(&header, header.sum, &frame, bytes + 32 + 24, bytes + 32);
	assert_int_equal(write_file(wal, bytes, sizeof bytes, 0, &o.op), WREP_PENDING);
	e.db_id = file->db->id;
	e.checksum = file->db->state.sum.sum;
	buf = wrep_entry_alloc(&e);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	wait_local_version("a.db", 2);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), -EIO);
	close_database(wal);
	close_database(file);
}

static _Atomic bool applier_is_held, applier_has_come;

int __real_wrep_fence_last_checkpoint(struct wrep_db *db);
int __wrap_wrep_fence_last_checkpoint(struct wrep_db *db);

int __wrap_wrep_fence_last_checkpoint(struct wrep_db *db)
{
	while (applier_is_held) {
		applier_has_come = true;
		usleep(500);
	}
	return __real_wrep_fence_last_checkpoint(db);
}

/* The fence outlasts the last close. The applier is about to give it up, and to write without any lock. */
static void open_waits_for_an_applier_that_has_found_nobody(void **state)
{
	const struct foreign t = {.db_id = foreign_database("a.db"), .pages = PAGES, .content = 1};
	struct op o = {.op.done = op_done, .result = 1};
	struct wrep_file *file = open_database("a.db");
	int rc;

	(void)state;
	wrep_file_release(file, handle_of(file), false);
	applier_is_held = true;
	deliver_foreign(&t, 1);
	while (!applier_has_come)
		usleep(500);
	rc = wrep_file_open(file, O_RDWR, false, &o.op);
	applier_is_held = false;
	assert_int_equal(rc, WREP_PENDING);
	assert_int_equal(wait_op(&o), 0);
	expect_content("a.db", PAGES, 1);
	close_database(file);
}

/* The handler has found the node serving, and then stood still until the applier had gone. */
static void open_that_is_queued_after_the_stop_ends_at_the_close(void **state)
{
	struct op o = {.op.done = op_done, .result = 1};
	struct wrep_file *file;

	lead();
	file = make_database("a.db");
	wrep_stop(w);
	wrep_open_push(wrep_open_new(file->db, file, O_RDONLY, &o.op));
	close_database(file);
	assert_int_equal(o.result, 1);
	wrep_close(w);
	assert_int_equal(o.result, -ENOTCONN);
	wipe_state();
	start();
}

static _Atomic bool was_hidden_in_time;

static void note_hiding(struct wrep_file *file)
{
	uint8_t page[PAGE];

	if (wrep_file_kind(file) == WREP_DB && !wrep_closing(w) &&
	    wrep_file_read(file, page, PAGE, 0) == -ESTALE)
		was_hidden_in_time = true;
}

/* Once the node closes, a lookup on the way to the -journal can fail. SQLite then takes the pages for committed. */
static void assert_stop_hides_pages(struct wrep_file *file)
{
	was_hidden_in_time = false;
	on_invalidate = note_hiding;
	wrep_stop(w);
	on_invalidate = NULL;
	close_database(file);
	wrep_close(w);
	wipe_state();
	start();
	assert_true(was_hidden_in_time);
}

static void spilled_pages_go_before_a_stop_refuses_lookups(void **state)
{
	lead();
	struct wrep_file *file = make_database("a.db");

	assert_int_equal(write_uncommitted(file, PAGES, 1), 0);
	assert_stop_hides_pages(file);
}

static void undecided_pages_go_before_a_stop_refuses_lookups(void **state)
{
	struct op o;

	lead();
	struct wrep_file *file = make_database("a.db");

	assert_int_equal(write_transaction(file, PAGES, 1, &o), WREP_PENDING);
	assert_stop_hides_pages(file);
	assert_int_equal(wait_op(&o), -EIO);
}

static void stand_still(struct wrep *replica, struct wrep_work *work)
{
	while (applier_is_held)
		usleep(500);
}

static void refused_session_is_not_committed_before_it_is_taken_back(void **state)
{
	static const struct wrep_work_ops ops = {.name = "still", .run = stand_still};
	struct op first = {.op.done = op_done, .result = 1},
		  second = {.op.done = op_done, .result = 1};
	struct wrep_file *file;
	unsigned again;

	(void)state;
	w->config.max_file_bytes = PAGE;
	lead();
	file = create_file("a.db", O_RDWR);
	assert_int_equal(write_file(file, "text", 4, 0, &first.op), 0);
	assert_int_equal(flush_file(file, &first.op), WREP_PENDING); /* a failed fsync keeps it */
	applier_is_held = true;
	wrep_queue_push(w->queue, wrep_work_make(sizeof(struct wrep_work), &ops));
	end(take(), RLOG_REFUSED);
	sync_file(file, &second.op);
	again = waiting();
	applier_is_held = false;
	if (again)
		deliver(true);
	assert_int_equal(wait_op(&first), -EIO);
	assert_int_equal(wait_op(&second), -EIO);
	close_database(file);
}

static void write_succeeds_while_a_removal_ends_the_commit_before_it(void **state)
{
	static const struct wrep_work_ops ops = {.name = "still", .run = stand_still};
	struct op sync = {.op.done = op_done, .result = 1}, write = sync;
	struct wrep_file *file;
	struct rlog_buf *removal;
	int rc;

	(void)state;
	w->config.max_file_bytes = PAGE;
	lead();
	file = create_file("a.db", O_RDWR);
	assert_int_equal(write_file(file, "text", 4, 0, &sync.op), 0);
	assert_int_equal(sync_file(file, &sync.op), WREP_PENDING);
	applier_is_held = true;
	wrep_queue_push(w->queue, wrep_work_make(sizeof(struct wrep_work), &ops));
	removal = wrep_entry_encode(
		&(struct wrep_entry){.type = WREP_ENTRY_UNLINK, .db_id = file->db->id});
	deliver_buf(removal, NULL);
	rlog_buf_unref(removal);
	deliver(true);
	rc = write_file(file, "more", 4, 4, &write.op);
	applier_is_held = false;
	assert_int_equal(wait_op(&sync), 0);
	assert_int_equal(rc, 0);
	close_database(file);
}

/* The next reader would play that journal back over newer commits. */
static void revoked_writer_cannot_begin_the_journal_that_it_has_open(void **state)
{
	static const uint8_t magic[8] = {0xd9, 0xd5, 0x05, 0xf9, 0x20, 0xa1, 0x63, 0xd7};
	const struct wrep_new_file new = {.mode = 0644, .flags = O_CREAT | O_RDWR};
	struct op o = {.op.done = op_done, .result = 1};
	struct wrep_file *file, *journal;
	uint8_t page[PAGE];

	(void)state;
	lead();
	file = make_database("a.db");
	assert_int_equal(wrep_create(w, "a.db-journal", &new, false, &o.op), 0);
	journal = o.op.file;
	wrep_evict(w);
	while (wrep_file_read(file, page, PAGE, 0) >= 0)
		usleep(500);
	assert_int_equal(write_file(journal, magic, sizeof magic, 0, &o.op), -EIO);
	close_database(journal);
	close_database(file);
}

/* A revoked connection with locking_mode=EXCLUSIVE removes the name when it is closed. */
static void unseen_program_commits_no_journal_that_is_still_open(void **state)
{
	struct op o = {.op.done = op_done, .result = 1};
	struct wrep_file *file, *journal;

	(void)state;
	lead();
	file = make_database("a.db");
	journal = open_journal(0);
	assert_int_equal(write_uncommitted(file, PAGES, 1), 0);
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), -EBUSY);
	assert_int_equal(flush_file(journal, &o.op), 0);
	o.op.handle = NULL;
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	release_journal(journal);
	wrep_file_unref(journal);
	close_database(file);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(spilled_pages_go_before_a_stop_refuses_lookups,
						setup, teardown),
		TEST_SINGLE(undecided_pages_go_before_a_stop_refuses_lookups),
		cmocka_unit_test_setup_teardown(
			write_succeeds_while_a_removal_ends_the_commit_before_it, setup, teardown),
		cmocka_unit_test_setup_teardown(
			unseen_program_commits_no_journal_that_is_still_open, setup, teardown),
		cmocka_unit_test_setup_teardown(
			revoked_writer_cannot_begin_the_journal_that_it_has_open, setup, teardown),
		cmocka_unit_test_setup_teardown(
			refused_session_is_not_committed_before_it_is_taken_back, setup, teardown),
		cmocka_unit_test_setup_teardown(what_was_taken_back_is_not_acknowledged, setup,
						teardown),
		cmocka_unit_test_setup_teardown(commit_without_pages_passes_an_undecided_one, setup,
						teardown),
		cmocka_unit_test_setup_teardown(
			open_that_is_queued_after_the_stop_ends_at_the_close, setup, teardown),
		cmocka_unit_test_setup_teardown(open_waits_for_an_applier_that_has_found_nobody,
						setup, teardown),
	};

	return replica_run("walrepl_overtaken", tests, sizeof tests / sizeof *tests);
}
