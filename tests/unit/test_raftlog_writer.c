/* The log's write: by the ring, and by the thread for a while after the ring was slow. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/mman.h>
#include <sys/uio.h>
#include <unistd.h>

#include <cmocka.h>

#include "loop/writer.h"

enum { BLOCK = 4096, SLOW_US = 5000, REST_US = 100000 };

struct rig {
	struct rlog_disk disk; /* first: what the thread writes with */
	unsigned by_thread;
	int error;
	struct rlog_ring *ring;
	struct rlog_writer *writer;
	int fd, event_fd;
	bool done;
	int64_t result;
};

static int64_t disk_pwritev(struct rlog_disk *d, int handle, const struct iovec *iov, int iov_count,
			    uint64_t off)
{
	struct rig *r = (struct rig *)d;

	r->by_thread++;
	return r->error ? r->error : pwritev(handle, iov, iov_count, (off_t)off);
}

static void written(void *ctx, int64_t result)
{
	struct rig *r = ctx;

	r->done = true;
	r->result = result;
}

static void wake(void *ctx)
{
	assert_int_equal(eventfd_write(((struct rig *)ctx)->event_fd, 1), 0);
}

static int setup_with(void **state, enum rlog_backend backend)
{
	static struct rig rig;
	struct rig *r = &rig;
	char why[RLOG_ERRMSG_SIZE];

	memset(r, 0, sizeof *r);
	r->disk.pwritev = disk_pwritev;
	r->fd = memfd_create("log", MFD_CLOEXEC);
	r->event_fd = eventfd(0, EFD_CLOEXEC);
	assert_true(r->fd >= 0 && r->event_fd >= 0);
	assert_int_equal(rlog_ring_open(&r->ring, backend, why), 0);
	assert_int_equal(rlog_writer_open(&r->writer, &r->disk,
					  &(struct rlog_writer_owner){r, written, wake}),
			 0);
	rlog_writer_use(r->writer, r->ring);
	*state = r;
	return 0;
}

static int setup(void **state)
{
	return setup_with(state, RLOG_BACKEND_IO_URING);
}

static int setup_epoll(void **state)
{
	return setup_with(state, RLOG_BACKEND_EPOLL);
}

static int teardown(void **state)
{
	struct rig *r = *state;

	rlog_writer_close(r->writer);
	rlog_ring_close(r->ring);
	close(r->fd);
	close(r->event_fd);
	return 0;
}

/* Write a block of `byte` there; the answer is looked at so many us later. Returns whether the thread did it. */
static bool write_block(struct rig *r, uint8_t byte, uint64_t offset, useconds_t later)
{
	static uint8_t block[BLOCK];
	const unsigned before = r->by_thread;
	const struct rlog_log_write w = {
		.handle = r->fd,
		.offset = offset,
		.iov_count = 2,
		.iov = {{block, BLOCK / 2}, {block + BLOCK / 2, BLOCK / 2}},
		.bytes = BLOCK,
	};

	memset(block, byte, BLOCK);
	r->done = false;
	rlog_writer_begin(r->writer, &w);
	rlog_ring_submit(r->ring);
	usleep(later);
	while (!r->done) {
		rlog_ring_enter(r->ring, 1);
		rlog_ring_complete(r->ring);
		rlog_writer_finish(r->writer);
	}
	return r->by_thread > before;
}

static void assert_byte(struct rig *r, uint8_t byte, uint64_t offset)
{
	uint8_t block[BLOCK];

	assert_int_equal(r->result, BLOCK);
	assert_int_equal(pread(r->fd, block, BLOCK, (off_t)offset), BLOCK);
	for (int i = 0; i < BLOCK; i++)
		assert_int_equal(block[i], byte);
}

static void thread_writes_for_a_while_after_the_ring_was_slow(void **state)
{
	struct rig *r = *state;

	assert_false(write_block(r, 1, 0, SLOW_US));
	assert_byte(r, 1, 0);
	/* This process may have to wait for a processor for longer than the ring rests: then once more. */
	for (int i = 0; !write_block(r, 2, BLOCK, 0); i++) {
		assert_true(i < 100);
		write_block(r, 1, 0, SLOW_US);
	}
	assert_byte(r, 2, BLOCK);
	assert_byte(r, 1, 0);
}

static void ring_is_tried_again_and_rests_longer_if_it_is_slow_still(void **state)
{
	struct rig *r = *state;

	for (unsigned rest = REST_US; rest <= 4 * REST_US; rest *= 2) {
		assert_false(write_block(r, 3, 0, SLOW_US));
		usleep(rest + 1000);
	}
	/* The fourth rest is of 800 ms. */
	assert_false(write_block(r, 3, 0, SLOW_US));
	usleep(4 * REST_US);
	for (int i = 0; !write_block(r, 4, 0, 0); i++) {
		assert_true(i < 100);
		write_block(r, 3, 0, SLOW_US);
	}
	assert_byte(r, 4, 0);
}

static void error_of_the_thread_is_told(void **state)
{
	struct rig *r = *state;

	r->error = -EIO;
	do
		write_block(r, 5, 0, SLOW_US);
	while (r->result == BLOCK);
	assert_int_equal(r->result, -EIO);
}

static void without_io_uring_thread_writes_everything(void **state)
{
	struct rig *r = *state;

	for (uint8_t i = 0; i < 3; i++) {
		assert_true(write_block(r, i, (uint64_t)i * BLOCK, 0));
		assert_byte(r, i, (uint64_t)i * BLOCK);
	}
	r->error = -ENOSPC;
	assert_true(write_block(r, 5, 0, 0));
	assert_int_equal(r->result, -ENOSPC);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup_teardown(thread_writes_for_a_while_after_the_ring_was_slow,
						setup, teardown),
		cmocka_unit_test_setup_teardown(
			ring_is_tried_again_and_rests_longer_if_it_is_slow_still, setup, teardown),
		cmocka_unit_test_setup_teardown(error_of_the_thread_is_told, setup, teardown),
		cmocka_unit_test_setup_teardown(without_io_uring_thread_writes_everything,
						setup_epoll, teardown),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
