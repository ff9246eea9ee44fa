/* What was refused is in no -wal. SQLite writes one here, and the kernel splits its writes where pages end. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include "../rig/replica_rig.h"
#include "../rig/replica_wal.h"
#include "db/db.h"
#include "pages/capture.h"
#include "sqlite/formats.h"
#include "sqlite/wal_index.h"
#include "txn/sender.h"
#include "txn/unjournaled.h"

#define FRAMES 17u /* so many make the -wal long enough to be lengthened (file/wal.c) */
#define FRAME (24u + PAGE)
#define CONTENT 100u /* of the last page: the rest of it are zeros, as in a new table */

static uint8_t bytes[32 + FRAMES * FRAME];

static void lay_out(void)
{
	struct wrep_wal_header header = {.page_size = PAGE, .salt = {1, 2}};
	uint32_t running[2];

	wal_header_encode(&header, bytes);
	memcpy(running, header.sum, sizeof running);
	for (uint32_t i = 0; i < FRAMES; i++) {
		struct wrep_wal_frame frame = {.pgno = i + 1,
					       .page_count = i + 1 == FRAMES ? FRAMES : 0};
		uint8_t *p = bytes + 32 + i * FRAME;

		memset(p + 24, 'a', i + 1 == FRAMES ? CONTENT : PAGE);
		if (i == 0) /* page 1 says WAL mode */
			memset(p + 24 + 18, 2, 2);
		wal_frame_encode(&header, running, &frame, p + 24, p);
		memcpy(running, frame.sum, sizeof running);
	}
}

static int write_piece(struct wrep_file *wal, size_t from, size_t to, struct op *o)
{
	*o = (struct op){.op = {.done = op_done}, .result = 1};
	return write_file(wal, bytes + from, to - from, from, &o->op);
}

static uint32_t frames_in_the_file(struct wrep_db *db)
{
	struct wrep_wal_position at;

	pthread_mutex_lock(&db->lock);
	wrep_capture_forget(db->capture);
	assert_int_equal(wrep_wal_content_position(db->capture, &at), 0);
	pthread_mutex_unlock(&db->lock);
	return at.frame_count;
}

static void zeros_ahead_complete_no_refused_transaction(void **state)
{
	const size_t split = sizeof bytes - PAGE + 2 * CONTENT;
	const struct wrep_new_file new = {.mode = 0644, .flags = O_RDWR | O_CREAT};
	struct wrep_file *file, *wal;
	struct op o = {.op = {.done = op_done}, .result = 1};
	int rc;

	(void)state;
	lead();
	file = make_database("a.db");
	assert_int_equal(wrep_create(w, "a.db-wal", &new, false, &o.op), 0);
	wal = o.op.file;
	lay_out();
	for (uint32_t i = 0; i < FRAMES - 1; i++)
		assert_int_equal(write_piece(wal, i ? 32 + i * FRAME : 0, 32 + (i + 1) * FRAME, &o),
				 0);
	/* With zeros ahead the first piece would make the frame valid. */
	rc = write_piece(wal, 32 + (FRAMES - 1) * FRAME, split, &o);
	if (!rc)
		rc = write_piece(wal, split, sizeof bytes, &o);
	assert_int_equal(rc, WREP_PENDING);
	end(take(), RLOG_REFUSED);
	assert_int_equal(wait_op(&o), -EIO);
	assert_int_equal(frames_in_the_file(file->db), 0);
	wrep_file_release(wal, NULL, false);
	wrep_file_unref(wal);
	close_database(file);
}

static _Atomic bool is_standing, goes_on;

static void stand_still(struct wrep *replica, struct wrep_work *work)
{
	is_standing = true;
	while (!goes_on)
		usleep(500);
}

/* Otherwise readers would find the refused pages in the kernel's cache. */
static void commit_refused_by_a_removal_can_be_rolled_back(void **state)
{
	static const struct wrep_work_ops ops = {.name = "stand still", .run = stand_still};
	struct wrep_entry removal = {.type = WREP_ENTRY_UNLINK};
	struct wrep_work *work = wrep_work_make(sizeof *work, &ops);
	struct wrep_file *file;
	struct rlog_buf *buf;
	uint8_t page[PAGE];
	struct op o;
	int rc;

	lead();
	file = make_database("a.db");
	assert_int_equal(write_transaction(file, 2, 1, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	assert_int_equal(write_transaction(file, 2, 2, &o), WREP_PENDING);
	wrep_work_is_about(work, file->db->id);
	wrep_queue_push(w->queue, work);
	removal.db_id = file->db->id;
	strcpy(removal.name, "a.db");
	buf = wrep_entry_encode(&removal);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), -EIO);

	fill_page(page, 2, 1);
	rc = write_file(file, page, PAGE, PAGE, &o.op);
	goes_on = true;
	close_database(file);
	assert_int_equal(rc, 0);
}

/* ---- leaving WAL mode ---- */

static struct wrep_file *create_side_file(const char *name)
{
	const struct wrep_new_file new = {.mode = 0644, .flags = O_RDWR | O_CREAT};
	struct op o = {.op = {.done = op_done}, .result = 1};

	assert_int_equal(wrep_create(w, name, &new, false, &o.op), 0);
	return o.op.file;
}

static void close_side_file(struct wrep_file *f)
{
	wrep_file_release(f, NULL, false);
	wrep_file_unref(f);
}

/* SQLite has read page 1, and journals it after another connection has used a new -wal. */
static void leaving_wal_mode_after_a_foreign_commit_is_refused(void **state)
{
	struct wrep_file *file, *journal, *wal;
	uint8_t page[PAGE], older[PAGE];
	struct op o = {.op = {.done = op_done}, .result = 1};

	lead();
	file = make_database("a.db");
	assert_int_equal(write_uncommitted(file, 2, 2), 0);
	fill_page(page, 1, 2);
	page[18] = page[19] = 2;
	assert_int_equal(write_file(file, page, PAGE, 0, &o.op), 0);
	o.op.handle = NULL;
	assert_int_equal(wrep_unlink(w, "a.db-journal", &o.op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	memcpy(older, page, PAGE);
	older[27] = 1;
	journal = open_journal(2);
	assert_int_equal(write_file(journal, "\0\0\0\1", 4, 512, &o.op), 0);
	wal = create_side_file("a.db-wal");

	assert_int_equal(write_file(journal, page, PAGE, 516, &o.op), 0);
	assert_int_equal(write_file(journal, older, PAGE, 516, &o.op), -EPERM);
	lay_out();
	assert_int_equal(write_piece(wal, 0, 32 + FRAME, &o), 0);
	assert_int_equal(write_file(journal, page, PAGE, 516, &o.op), -EPERM);
	close_side_file(wal);
	release_journal(journal);
	wrep_file_unref(journal);
	close_database(file);
}

/* ---- removal ---- */

static void writer_of_a_removed_database_does_not_read_back_previous_pages(void **state)
{
	struct wrep_entry removal = {.type = WREP_ENTRY_UNLINK, .name = "a.db"};
	struct wrep_file *file, *found;
	struct rlog_buf *buf;
	uint8_t page[PAGE];
	struct op o;

	lead();
	file = make_database("a.db");
	assert_int_equal(write_transaction(file, 2, 1, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	assert_int_equal(write_uncommitted(file, 2, 2), 0);
	removal.db_id = file->db->id;
	buf = wrep_entry_encode(&removal);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	for (; !wrep_lookup(w, "a.db", &found); usleep(500))
		wrep_file_unref(found);
	assert_int_equal(wrep_file_read(file, page, PAGE, PAGE), -ESTALE);
	close_database(file);
}

static struct wrep_file *watched;
static _Atomic bool was_hidden_in_time;

static void note_drop(struct wrep_file *file)
{
	uint8_t page[PAGE];

	if (file == watched && !faccessat(dir_fd, "a.db-journal", F_OK, 0) &&
	    wrep_file_read(file, page, PAGE, PAGE) < 0)
		was_hidden_in_time = true;
}

/* Only the hot journal keeps an open connection from the uncommitted pages, in the overlay and in the kernel's cache. */
static void check_pages_go_before_the_journal(enum wrep_entry_type type)
{
	struct wrep_entry e = {.type = type, .name = "a.db"};
	struct rlog_buf *buf;
	struct op o;

	lead();
	watched = make_database("a.db");
	e.db_id = type == WREP_ENTRY_RENAME ? foreign_database("b.db") : watched->db->id;
	assert_int_equal(write_transaction(watched, 2, 1, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	assert_int_equal(write_uncommitted(watched, 2, 2), 0);
	was_hidden_in_time = false;
	on_invalidate = note_drop;
	buf = wrep_entry_encode(&e);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	while (!faccessat(dir_fd, "a.db-journal", F_OK, 0))
		usleep(500);
	on_invalidate = NULL;
	close_database(watched);
	assert_true(was_hidden_in_time);
}

static void removal_hides_uncommitted_pages_before_the_journal_goes(void **state)
{
	check_pages_go_before_the_journal(WREP_ENTRY_UNLINK);
}

static void rename_over_a_database_hides_uncommitted_pages_before_the_journal_goes(void **state)
{
	check_pages_go_before_the_journal(WREP_ENTRY_RENAME);
}

/* The journal goes with the database, so nothing else keeps a reader from the pages of the commit. */
static void commit_behind_an_applied_removal_is_never_read(void **state)
{
	struct wrep_entry removal = {.type = WREP_ENTRY_UNLINK, .name = "a.db"};
	struct wrep_file *file, *found;
	struct rlog_buf *buf;
	uint8_t page[PAGE];
	struct op o;
	ssize_t result;

	lead();
	file = make_database("a.db");
	assert_int_equal(write_transaction(file, 2, 1, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	assert_int_equal(write_transaction(file, 2, 2, &o), WREP_PENDING);
	removal.db_id = file->db->id;
	buf = wrep_entry_encode(&removal);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	for (; !wrep_lookup(w, "a.db", &found); usleep(500))
		wrep_file_unref(found);
	result = wrep_file_read(file, page, PAGE, PAGE);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), -EIO);
	close_database(file);
	assert_int_equal(result, -ESTALE);
}

/* Without a journal and fsync, connections may have cached the pages of the refused commit. */
static void overtake_unsynced_commit(bool is_removal_applied)
{
	static const struct wrep_work_ops ops = {.name = "stand still", .run = stand_still};
	struct wrep_entry removal = {.type = WREP_ENTRY_UNLINK, .name = "a.db"};
	struct wrep_work *work = wrep_work_make(sizeof *work, &ops);
	struct wrep_file *file, *found;
	struct rlog_buf *buf;
	uint8_t page[PAGE];
	struct op o;
	ssize_t result;

	lead();
	file = make_database("a.db");
	assert_int_equal(write_transaction(file, 2, 1, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	o = (struct op){.op.done = op_done, .result = 1};
	for (uint32_t i = 0; i < 2; i++) {
		fill_page(page, i + 1, 2);
		while ((result = write_file(file, page, PAGE, i * PAGE, &o.op)) == WREP_AGAIN)
			usleep(500);
		assert_int_equal(result, 0);
	}
	pthread_mutex_lock(&file->db->lock);
	assert_int_equal(file->db->txn.kind, WREP_TXN_UNJOURNALED);
	result = wrep_unjournaled_commit(file->db, WREP_TRIGGER_CLOSE, &o.op);
	wrep_txn_unlock(file->db);
	assert_int_equal(result, WREP_PENDING);

	goes_on = is_removal_applied;
	is_standing = false;
	wrep_work_is_about(work, file->db->id);
	wrep_queue_push(w->queue, work);
	while (!is_standing)
		usleep(500);
	if (!is_removal_applied)
		end(take(), RLOG_REFUSED);
	removal.db_id = file->db->id;
	buf = wrep_entry_encode(&removal);
	deliver_buf(buf, NULL);
	rlog_buf_unref(buf);
	for (; is_removal_applied && !wrep_lookup(w, "a.db", &found); usleep(500))
		wrep_file_unref(found);
	if (is_removal_applied)
		assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	goes_on = true;
	assert_int_equal(wait_op(&o), -EIO);
	if (is_removal_applied)
		assert_int_equal(wrep_file_stat(file, &(struct stat){0}), -ESTALE);
	result = wrep_file_read(file, page, PAGE, PAGE);
	close_database(file);
	assert_int_equal(result, -ESTALE);
}

static void unsynced_commit_behind_an_applied_removal_ends_reads(void **state)
{
	overtake_unsynced_commit(true);
}

static void unsynced_commit_refused_just_before_a_removal_ends_reads(void **state)
{
	overtake_unsynced_commit(false);
}

/* ---- split writes ---- */

/* A valid wal-index that knows no frame. */
static void write_empty_index(int fd)
{
	uint32_t header[12] = {[0] = 3007000, [3] = 0x01010101};

	for (unsigned i = 0; i < 10; i += 2) {
		header[10] += header[i] + header[11];
		header[11] += header[i + 1] + header[10];
	}
	for (unsigned i = 0; i < 2; i++)
		assert_int_equal(pwrite(fd, header, sizeof header, i * sizeof header), sizeof header);
	assert_int_equal(ftruncate(fd, 32768), 0);
}

static bool has_valid_index(int fd)
{
	struct wrep_wal_index_head head;

	assert_int_equal(wrep_wal_index_read(fd, &head), 0);
	return wrep_wal_index_is_valid(&head);
}

/* SQLite publishes nothing after the error, and the next writer would overwrite the committed frames. */
static void failed_rest_of_a_committed_write_invalidates_the_wal_index(void **state)
{
	struct wrep_file *file, *wal, *shm;
	struct op o;

	lead();
	file = make_database("a.db");
	wal = create_side_file("a.db-wal");
	shm = create_side_file("a.db-shm");
	write_empty_index(shm->fd);
	lay_out();
	assert_int_equal(write_piece(wal, 0, sizeof bytes, &o), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&o), 0);
	assert_true(has_valid_index(shm->fd));
	assert_int_equal(wrep_file_refuse_bytes(wal, CONTENT, -ENOMEM, &o.op), -ENOMEM);
	assert_false(has_valid_index(shm->fd));
	close_side_file(shm);
	close_side_file(wal);
	close_database(file);
}

/* ---- disk errors ---- */

/* Makes the daemon's reads (O_WRONLY) or writes (O_RDONLY) of a side file fail, or work again (O_RDWR). */
static void reopen(struct wrep_file *f, const char *name, int access)
{
	const int fd = openat(dir_fd, name, access | O_CLOEXEC);

	assert_int_equal(dup2(fd, f->fd), f->fd);
	close(fd);
}

/* With journal_mode=PERSIST, zeroing the header commits. */
static void unreadable_journal_acknowledges_no_commit(void **state)
{
	static const uint8_t zeros[28];
	struct op o = {.op = {.done = op_done}, .result = 1};
	struct wrep_file *file, *journal;
	int rc;

	lead();
	file = make_database("a.db");
	journal = open_journal(0);
	assert_int_equal(write_uncommitted(file, 2, 1), 0);
	reopen(journal, "a.db-journal", O_WRONLY);
	rc = write_file(journal, zeros, sizeof zeros, 0, &o.op);
	reopen(journal, "a.db-journal", O_RDWR);
	release_journal(journal);
	wrep_file_unref(journal);
	close_database(file);
	assert_int_equal(rc, -EIO);
}

/* After a success SQLite would publish the transaction, and readers would take the torn frame for a page. */
static void commit_that_the_wal_cannot_take_has_an_unknown_outcome(void **state)
{
	struct wrep_file *file, *wal;
	struct op o;

	lead();
	file = make_database("a.db");
	wal = create_side_file("a.db-wal");
	lay_out();
	assert_int_equal(write_piece(wal, 0, sizeof bytes, &o), WREP_PENDING);
	reopen(wal, "a.db-wal", O_RDONLY);
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_non_null(strstr(failure, "cannot write a committed transaction"));
	failure[0] = 0;
	close_side_file(wal);
	close_database(file);
	assert_int_equal(wait_op(&o), -EIO);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(zeros_ahead_complete_no_refused_transaction, setup,
						teardown),
		cmocka_unit_test_setup_teardown(commit_refused_by_a_removal_can_be_rolled_back,
						setup, teardown),
		cmocka_unit_test_setup_teardown(leaving_wal_mode_after_a_foreign_commit_is_refused,
						setup, teardown),
		cmocka_unit_test_setup_teardown(
			writer_of_a_removed_database_does_not_read_back_previous_pages, setup,
			teardown),
		cmocka_unit_test_setup_teardown(
			commit_behind_an_applied_removal_is_never_read, setup,
			teardown),
		cmocka_unit_test_setup_teardown(failed_rest_of_a_committed_write_invalidates_the_wal_index, setup, teardown),
		cmocka_unit_test_setup_teardown(
			removal_hides_uncommitted_pages_before_the_journal_goes, setup, teardown),
		cmocka_unit_test_setup_teardown(
			rename_over_a_database_hides_uncommitted_pages_before_the_journal_goes,
			setup, teardown),
		cmocka_unit_test_setup_teardown(unreadable_journal_acknowledges_no_commit, setup,
						teardown),
		cmocka_unit_test_setup_teardown(
			commit_that_the_wal_cannot_take_has_an_unknown_outcome, setup, teardown),
		cmocka_unit_test_setup_teardown(unsynced_commit_behind_an_applied_removal_ends_reads, setup, teardown),
		cmocka_unit_test_setup_teardown(unsynced_commit_refused_just_before_a_removal_ends_reads, setup, teardown),
	};

	return replica_run("walrepl_refused_commit", tests, sizeof(tests) / sizeof(tests[0]));
}
