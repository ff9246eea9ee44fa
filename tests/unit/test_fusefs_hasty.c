/* Which processes a sample of refused lock calls names as hasty. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <unistd.h>
#include "base/task.h"
#include "daemon/hasty.h"

#define LIVING 1 /* a process that exists, and is not this one */

static uint64_t now_ns;

/* Whatever an earlier test has named has expired. */
static int begin(void **state)
{
	now_ns += 100 * RLOG_NS_PER_S;
	return 0;
}

/* A sample in which the process is refused every `pause_ms`. Returns how many milliseconds it has lasted. */
static unsigned sample(pid_t pid, uint64_t byte, unsigned pause_ms)
{
	struct wrep_lock_call call = {.first = byte,
				      .last = byte,
				      .type = F_WRLCK,
				      .pid = pid,
				      .result = -EAGAIN};
	unsigned ms = 0;

	fsd_hasty_begin(now_ns);
	for (; fsd_hasty_step(now_ns) != FSD_TASK_IDLE; ms++) {
		call.at_ns = now_ns += RLOG_NS_PER_MS;
		if (ms % pause_ms == 0)
			fsd_hasty_hear(&call);
	}
	return ms;
}

static bool is_named(void)
{
	pid_t pids[FSD_HASTY_MAX];
	const size_t count = fsd_hasty_processes(pids, now_ns);

	assert_true(count == 0 || (count == 1 && pids[0] == LIVING));
	return count;
}

static void loop_is_named_once_in_each_journal_mode(void **state)
{
	assert_int_equal(sample(LIVING, WREP_WRITER_BYTE, 1), 200);
	assert_true(is_named());
	begin(state);
	assert_false(is_named());
	sample(LIVING, WREP_WAL_WRITER_BYTE, 1);
	sample(LIVING, WREP_WAL_WRITER_BYTE, 1);
	assert_true(is_named());
}

static void loop_on_a_busy_machine_is_named_after_a_longer_sample(void **state)
{
	assert_in_range(sample(LIVING, WREP_WRITER_BYTE, 8), 1000, 2000);
	assert_true(is_named());
}

static void busy_handler_is_not_named(void **state)
{
	assert_int_equal(sample(LIVING, WREP_WRITER_BYTE, 20), 200);
	assert_false(is_named());
}

static void checkpointer_daemon_and_ended_process_are_not_named(void **state)
{
	sample(LIVING, WREP_WAL_CHECKPOINT_BYTE, 1);
	sample(getpid(), WREP_WRITER_BYTE, 1);
	sample(INT_MAX, WREP_WRITER_BYTE, 1);
	assert_false(is_named());
}

static void name_stays_until_three_samples_have_missed_it(void **state)
{
	sample(LIVING, WREP_WRITER_BYTE, 1);
	for (unsigned missed = 1; missed <= 4; missed++) {
		now_ns += FSD_HASTY_EVERY_MS * RLOG_NS_PER_MS;
		assert_int_equal(is_named(), missed <= 3);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test_setup(loop_is_named_once_in_each_journal_mode, begin),
		cmocka_unit_test_setup(loop_on_a_busy_machine_is_named_after_a_longer_sample,
				       begin),
		cmocka_unit_test_setup(busy_handler_is_not_named, begin),
		cmocka_unit_test_setup(checkpointer_daemon_and_ended_process_are_not_named, begin),
		cmocka_unit_test_setup(name_stays_until_three_samples_have_missed_it, begin),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
