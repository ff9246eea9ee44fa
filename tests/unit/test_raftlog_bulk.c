/* Log data in slices: what a connection hands to the kernel, and what a receiver accepts. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/cursor.h"
#include "net/bulk.h"

enum { ENTRIES = 3, WIRE_BYTES = 1 << 16 };

static struct rlog_frame *append_of(size_t entry_bytes)
{
	struct rlog_record records[ENTRIES];
	const struct rlog_message m = {RLOG_MSG_APPEND, .append = {1, 1, 1, 0, records, ENTRIES}};
	struct rlog_frame *f;

	for (unsigned i = 0; i < ENTRIES; i++) {
		records[i] = (struct rlog_record){2 + i, 1, RAFT_COMMAND,
						  rlog_buf_new(entry_bytes + (i == 1))};
		for (size_t k = 0; k < records[i].buf->len; k++)
			records[i].buf->data[k] = (uint8_t)(k % 251 + i);
	}
	f = rlog_frame_new(&m);
	assert_non_null(f);
	for (unsigned i = 0; i < ENTRIES; i++)
		rlog_buf_unref(records[i].buf);
	return f;
}

static size_t flatten(const struct rlog_frame *f, uint8_t out[WIRE_BYTES])
{
	size_t len = 0;

	for (unsigned i = 0; i < f->iov_count; i++) {
		memcpy(out + len, f->iov[i].iov_base, f->iov[i].iov_len);
		len += f->iov[i].iov_len;
	}
	assert_int_equal(len, f->bytes);
	return len;
}

static void check_transfer(size_t entry_bytes)
{
	static uint8_t whole[WIRE_BYTES], wire[WIRE_BYTES];
	struct rlog_bulk bulk = {.quantum = RLOG_QUANTUM_MIN};
	struct rlog_frame *f = append_of(entry_bytes);
	const size_t whole_len = flatten(f, whole);
	struct rlog_slices slices = {0};
	ssize_t growth, total = 0;
	size_t sent = 0, need;

	rlog_bulk_push(&bulk, f);
	assert_null(rlog_bulk_take(&bulk, RLOG_QUANTUM_MIN, &growth));
	while ((f = rlog_bulk_take(&bulk, 0, &growth))) {
		const size_t len = flatten(f, wire);

		assert_in_range(len, RLOG_FRAME_HEADER, RLOG_QUANTUM_MIN + 2 * RLOG_FRAME_HEADER);
		if (rlog_slice_begins(wire)) {
			assert_int_equal(rlog_slices_add(&slices, wire, len - 1, &need), -EAGAIN);
			assert_int_equal(rlog_slices_add(&slices, wire, len, &need), 0);
			assert_int_equal(need, len);
		}
		sent += len;
		total += growth;
		rlog_frame_free(f->next);
		rlog_frame_free(f);
	}
	assert_int_equal(sent, whole_len + (size_t)total);
	assert_int_equal(slices.missing, 0);
	assert_int_equal(slices.bytes ? slices.len : sent, whole_len);
	assert_memory_equal(slices.bytes ? slices.bytes : wire, whole, whole_len);
	free(slices.bytes);
}

static void frame_of_any_size_arrives_whole_in_pieces_of_a_quantum(void **state)
{
	for (size_t entry_bytes = 1; entry_bytes < 5000; entry_bytes++)
		check_transfer(entry_bytes);
}

static int add(struct rlog_slices *slices, uint32_t len, uint32_t missing)
{
	static uint8_t wire[WIRE_BYTES] = "dqlS";
	struct writer w = {.at = wire + 4};
	size_t need;

	put32(&w, len);
	put32(&w, missing);
	return rlog_slices_add(slices, wire, sizeof wire, &need);
}

static void slice_that_does_not_fit_is_refused(void **state)
{
	struct rlog_slices slices = {0};

	assert_int_equal(add(&slices, 0, 100), -EPROTO);
	assert_int_equal(add(&slices, 2 * RLOG_QUANTUM_MAX, 0), -EPROTO);
	assert_int_equal(add(&slices, 100, UINT32_MAX), -EPROTO);
	assert_int_equal(add(&slices, 100, RLOG_FRAME_MAX - 100), 0);
	assert_in_range(slices.room, 100, 200);
	assert_int_equal(add(&slices, 100, 0), -EPROTO);
	assert_int_equal(add(&slices, 100, RLOG_FRAME_MAX - 100), -EPROTO);
	free(slices.bytes);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(frame_of_any_size_arrives_whole_in_pieces_of_a_quantum),
		cmocka_unit_test(slice_that_does_not_fit_is_refused),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
