/* A regular file that is committed in parts. The writer's node keeps no second copy of them, and must still be able to apply
 * a commit whose outcome was unknown. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>
#include "../rig/replica_rig.h"
#include "db/db.h"
#include "db/spool.h"

#define FILE_BYTES ((5u << 19) + 100u) /* two PAGES entries, and a last page that is not full */
#define POLL_US 1000
#define POLLS 20000

static uint8_t content[FILE_BYTES], found[FILE_BYTES + 1];

/* Writes the file from `offset` on, commits it as its last close does, and delivers the parts. The COMMIT is next. */
static struct wrep_file *send_parts(size_t offset, struct op *sync)
{
	struct op write = {.op.done = op_done, .result = 1};
	struct wrep_file *f;

	for (size_t i = 0; i < FILE_BYTES; i++)
		content[i] = i < offset ? 0 : (uint8_t)(i % 251 + 1);
	locker = 0;
	lead();
	f = create_file("large", O_RDWR);
	assert_int_equal(write_file(f, content + offset, FILE_BYTES - offset, offset, &write.op),
			 0);
	*sync = (struct op){.op.done = op_done, .result = 1};
	assert_int_equal(flush_file(f, &sync->op), WREP_PENDING);
	assert_int_equal(deliver(true), WREP_ENTRY_PAGES);
	assert_int_equal(deliver(true), WREP_ENTRY_PAGES);
	return f;
}

static bool is_lent(struct wrep_db *db)
{
	bool is;

	pthread_mutex_lock(&db->lock);
	is = wrep_spool_of(db->state.parts)->is_lent;
	pthread_mutex_unlock(&db->lock);
	return is;
}

static void expect_file(struct wrep_file *f)
{
	struct wrep_committed committed = {.lag = 1};

	for (unsigned i = 0; i < POLLS && committed.lag; i++) {
		usleep(POLL_US);
		assert_int_equal(wrep_file_committed(f, &committed), 0);
	}
	assert_int_equal(committed.version, 1);
	assert_int_equal(wrep_file_read(f, found, sizeof found, 0), FILE_BYTES);
	assert_memory_equal(found, content, FILE_BYTES);
	close_database(f);
}

/* The writer gets EIO and its writes are taken back. Then the COMMIT arrives after all. */
static void commit_late(struct wrep_file *f, struct op *sync)
{
	struct rlog_request *req = take();
	struct rlog_buf *commit = rlog_buf_ref(req->buf);

	end(req, RLOG_UNKNOWN);
	assert_int_equal(wait_op(sync), -EIO);
	assert_int_equal(wrep_file_read(f, found, sizeof found, 0), 0);
	deliver_buf(commit, NULL);
	rlog_buf_unref(commit);
}

static void whole_file_is_committed_without_a_second_copy(void **state)
{
	struct op sync;
	struct wrep_file *f = send_parts(0, &sync);

	assert_true(is_lent(f->db));
	assert_int_equal(deliver(true), WREP_ENTRY_COMMIT);
	assert_int_equal(wait_op(&sync), 0);
	expect_file(f);
}

static void late_commit_is_applied_from_the_discarded_overlay(void **state)
{
	struct op sync;
	struct wrep_file *f = send_parts(0, &sync);

	assert_true(is_lent(f->db));
	commit_late(f, &sync);
	expect_file(f);
}

static struct wrep_file *_Atomic watched;
static _Atomic ssize_t read_before_cut = -1;

int __real_ftruncate64(int fd, off_t bytes);
int __wrap_ftruncate64(int fd, off_t bytes);

/* The applier writes whole pages, and then cuts the file to its size. */
int __wrap_ftruncate64(int fd, off_t bytes)
{
	static uint8_t seen[FILE_BYTES + 1];
	struct wrep_file *f = watched;

	if (f && fd == f->fd && bytes == FILE_BYTES)
		read_before_cut = wrep_file_read(f, seen, sizeof seen, 0);
	return __real_ftruncate64(fd, bytes);
}

static void read_beside_the_applier_ends_at_the_previous_size(void **state)
{
	struct op sync;
	struct wrep_file *f = send_parts(0, &sync);

	watched = f;
	commit_late(f, &sync);
	expect_file(f);
	watched = NULL;
	assert_int_equal(read_before_cut, 0);
}

static void file_with_a_hole_gets_a_spool_of_its_own(void **state)
{
	struct op sync;
	struct wrep_file *f = send_parts((size_t)2 * PAGE, &sync);

	assert_false(is_lent(f->db));
	commit_late(f, &sync);
	expect_file(f);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(whole_file_is_committed_without_a_second_copy,
						setup, teardown),
		cmocka_unit_test_setup_teardown(late_commit_is_applied_from_the_discarded_overlay,
						setup, teardown),
		cmocka_unit_test_setup_teardown(read_beside_the_applier_ends_at_the_previous_size,
						setup, teardown),
		cmocka_unit_test_setup_teardown(file_with_a_hole_gets_a_spool_of_its_own, setup,
						teardown),
	};

	return replica_run("walrepl_large_file", tests, sizeof(tests) / sizeof(tests[0]));
}
