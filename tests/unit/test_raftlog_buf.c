/* Large payload buffers are used again, and given back when none is wanted. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>
#include "raftlog.h"

#define MIB (1U << 20)

static void freed_large_buffer_serves_any_large_length(void **state)
{
	struct rlog_buf *first, *second;

	rlog_buf_recycle();
	first = rlog_buf_new(MIB - 100000);
	rlog_buf_unref(first);
	rlog_buf_trim();
	second = rlog_buf_new(MIB);
	assert_ptr_equal(second, first);
	assert_int_equal(second->len, MIB);
	memset(second->data, 1, MIB);
	first = rlog_buf_new(MIB);
	assert_ptr_not_equal(first, second);
	rlog_buf_unref(first);
	rlog_buf_unref(second);
}

/* The leak checker sees a buffer that is lost on the way. */
static void more_than_are_kept_are_freed(void **state)
{
	struct rlog_buf *bufs[20];

	for (size_t i = 0; i < 20; i++) {
		bufs[i] = rlog_buf_new(MIB);
		bufs[i]->data[0] = (uint8_t)i;
	}
	for (size_t i = 0; i < 20; i++) {
		assert_int_equal(bufs[i]->data[0], i);
		rlog_buf_unref(bufs[i]);
	}
	rlog_buf_trim();
	rlog_buf_trim();
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(freed_large_buffer_serves_any_large_length),
		cmocka_unit_test(more_than_are_kept_are_freed),
	};

	return cmocka_run_group_tests_name("raftlog_buf", tests, NULL, NULL);
}
