/* The applier cannot write a committed transaction: the disk fails, or the file is busy. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include "../rig/foreign.h"
#include "db/db.h"

#define POLL_US 500
#define POLLS 20000

static void break_file(struct wrep_file *f)
{
	const int read_only = openat(dir_fd, f->name, O_RDONLY | O_CLOEXEC);

	assert_int_equal(dup2(read_only, f->fd), f->fd);
	close(read_only);
}

static void expect_failure(const char *words)
{
	for (unsigned i = 0; i < POLLS && !strstr(failure, words); i++)
		usleep(POLL_US);
	assert_non_null(strstr(failure, words));
	failure[0] = 0;
}

static void committed_copy_is_acknowledged_despite_the_disk(void **state)
{
	const struct wrep_new_file as = {.mode = 0644, .flags = O_WRONLY | O_CREAT | O_TRUNC};
	struct op o = {.op = {.done = op_done}, .result = 1};
	struct wrep_file *file;
	uint8_t page[PAGE];

	lead();
	assert_int_equal(wrep_create(w, "a.db", &as, false, &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_CREATE);
	assert_int_equal(wait_op(&o), 0);
	file = o.op.file;
	handle_of(file)->flags = O_WRONLY;
	o.result = 1;
	for (uint32_t pgno = 1; pgno <= 2; pgno++) {
		fill_page(page, pgno, 1);
		assert_int_equal(write_file(file, page, PAGE, (pgno - 1ull) * PAGE, &o.op), 0);
	}
	assert_int_equal(flush_file(file, &o.op), WREP_PENDING);
	break_file(file);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	expect_failure("cannot write a committed transaction");
	close_database(file);
}

static _Atomic bool goes_on;

static void stand_still(struct wrep *replica, struct wrep_work *work)
{
	while (!goes_on)
		usleep(POLL_US);
}

/* The application's text is committed after its outcome was unknown, so the applier has to write it. */
static struct rlog_buf *late_commit(struct wrep_file *f)
{
	static const char text[] = "no database, but a regular file";
	struct op o = {.op = {.done = op_done}, .result = 1};
	struct rlog_request *req;
	struct rlog_buf *commit;

	assert_int_equal(write_file(f, text, sizeof text, 0, &o.op), 0);
	assert_int_equal(flush_file(f, &o.op), WREP_PENDING);
	req = take();
	commit = rlog_buf_ref(req->buf);
	end(req, RLOG_UNKNOWN);
	assert_int_equal(wait_op(&o), -EIO);
	return commit;
}

/* Such a file has its name, and gets its transactions, until the applier comes to the rename. */
static void failed_write_to_a_file_that_is_being_replaced_stops_the_node(void **state)
{
	static const struct wrep_work_ops ops = {.name = "stand still", .run = stand_still};
	struct wrep_entry rename = {.type = WREP_ENTRY_RENAME, .name = "old.db"};
	struct wrep_work *work = wrep_work_make(sizeof *work, &ops);
	struct rlog_buf *entries[2];
	struct wrep_file *file;

	lead();
	rename.db_id = foreign_database("new.db");
	file = create_file("old.db", O_RDWR);
	entries[0] = late_commit(file);
	entries[1] = wrep_entry_encode(&rename);
	wrep_work_is_about(work, file->db->id);
	wrep_queue_push(w->queue, work);
	for (unsigned i = 0; i < 2; i++) {
		deliver_buf(entries[i], NULL);
		rlog_buf_unref(entries[i]);
	}
	break_file(file);
	goes_on = true;
	expect_failure("cannot apply a committed transaction");
	close_database(file);
}

/* It may hold a part of the commit, or the zeros that fill its last page. */
static void regular_file_is_unreadable_after_a_failed_write(void **state)
{
	struct rlog_buf *commit;
	struct wrep_file *file;
	char byte;

	lead();
	file = create_file("text.db", O_RDWR);
	commit = late_commit(file);
	break_file(file);
	deliver_buf(commit, NULL);
	rlog_buf_unref(commit);
	expect_failure("cannot apply a committed transaction");
	assert_int_equal(wrep_file_read(file, &byte, 1, 0), -ESTALE);
	close_database(file);
}

static void answer(struct wrep *replica, struct wrep_work *work)
{
	wrep_work_end(work, 0);
}

/* Commits a mkdir, and returns when the applier has tried all that it has. */
static void take_lock(struct op *lock)
{
	static const struct wrep_work_ops ops = {.name = "answer", .run = answer};
	const struct wrep_new_file as = {.mode = 0755};
	struct wrep_work *sweep = wrep_work_make(sizeof *sweep, &ops);
	struct op swept = {.op = {.done = op_done}, .result = 1};

	*lock = swept;
	assert_int_equal(wrep_mkdir(w, "lock", &as, &lock->op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_MKDIR);
	sweep->op = &swept.op;
	wrep_work_is_sweep(sweep);
	wrep_queue_push(w->queue, sweep);
	assert_int_equal(wait_op(&swept), 0);
}

static void lock_waits_for_a_commit_behind_an_undecided_one(void **state)
{
	struct op sync = {.op = {.done = op_done}, .result = 1}, lock;
	struct rlog_request *undecided;
	struct rlog_buf *commit;
	struct wrep_file *file;
	int early_result;
	char text[2];

	lead();
	file = create_file("text.db", O_RDWR);
	commit = late_commit(file);
	close_database(file);
	file = open_database("text.db");
	assert_int_equal(write_file(file, "this node's own text", 20, 0, &sync.op), 0);
	assert_int_equal(sync_file(file, &sync.op), WREP_PENDING);
	undecided = take();
	deliver_buf(commit, NULL);
	rlog_buf_unref(commit);
	take_lock(&lock);
	early_result = lock.result;
	end(undecided, RLOG_UNKNOWN);
	assert_int_equal(wait_op(&sync), -EIO);
	assert_int_equal(wait_op(&lock), 0);
	assert_int_equal(early_result, 1);
	assert_int_equal(wrep_file_read(file, text, sizeof text, 0), sizeof text);
	assert_memory_equal(text, "no", sizeof text);
	close_database(file);
}

static void lock_passes_a_commit_that_a_reader_delays(void **state)
{
	const uint64_t id = foreign_database("a.db");
	struct wrep_file *file = open_database("a.db");
	struct op lock;
	int reader;

	deliver_foreign(&(struct foreign){.db_id = id, .pages = 2, .content = 1}, 1);
	wait_local_version("a.db", 1);
	reader = lock_out("a.db");
	deliver_foreign(&(struct foreign){.db_id = id, .base_version = 1, .pages = 2, .content = 2},
			1);
	lead();
	take_lock(&lock);
	assert_int_equal(lock.result, 0);
	close(reader);
	wait_local_version("a.db", 2);
	close_database(file);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(committed_copy_is_acknowledged_despite_the_disk,
						setup, teardown),
		cmocka_unit_test_setup_teardown(
			failed_write_to_a_file_that_is_being_replaced_stops_the_node, setup,
			teardown),
		cmocka_unit_test_setup_teardown(regular_file_is_unreadable_after_a_failed_write,
						setup, teardown),
		cmocka_unit_test_setup_teardown(lock_waits_for_a_commit_behind_an_undecided_one,
						setup, teardown),
		cmocka_unit_test_setup_teardown(lock_passes_a_commit_that_a_reader_delays, setup,
						teardown),
	};

	return replica_run("walrepl_failed_apply", tests, sizeof tests / sizeof *tests);
}
