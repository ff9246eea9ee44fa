/* Lock calls, as the kernel tells them, and who of their callers wants to write. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include "mount/locktrace.h"

enum { OWN = 1, WRITER = 100, READER = 200, CHECKPOINTER = 300, WAITS = 1 };

static void call(struct fsd_attempts *a, pid_t tid, uint64_t byte, int type, int result)
{
	static uint64_t now_ns;
	const struct wrep_lock_call c = {.at_ns = ++now_ns,
					 .first = byte,
					 .last = byte,
					 .type = type,
					 .pid = tid,
					 .tid = tid,
					 .result = result};

	fsd_attempts_call(a, &c);
}

static unsigned take(struct fsd_attempts *a)
{
	bool waits;

	return fsd_attempts_take(a, &waits);
}

static void refused_writer_counts_in_each_journal_mode(void **state)
{
	struct fsd_attempts a = {.own = OWN};

	call(&a, WRITER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	call(&a, WRITER, WREP_WRITER_BYTE, F_WRLCK, -EAGAIN);
	assert_int_equal(take(&a), 2);
	assert_int_equal(take(&a), 0);
}

static void daemon_itself_does_not_count(void **state)
{
	struct fsd_attempts a = {.own = OWN};

	call(&a, OWN, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	fsd_attempts_call(&a, NULL); /* some were lost */
	assert_int_equal(take(&a), 0);
}

static void reader_that_finds_the_wal_index_in_change_does_not_count(void **state)
{
	struct fsd_attempts a = {.own = OWN};

	call(&a, READER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	call(&a, WRITER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	call(&a, READER, WREP_WAL_RECOVER_BYTE, F_RDLCK, 0);
	call(&a, READER, WREP_WAL_RECOVER_BYTE, F_UNLCK, 0);
	assert_int_equal(take(&a), 1);
}

static void checkpointer_does_not_count_until_he_has_done(void **state)
{
	struct fsd_attempts a = {.own = OWN};

	call(&a, CHECKPOINTER, WREP_WAL_CHECKPOINT_BYTE, F_WRLCK, 0);
	call(&a, CHECKPOINTER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	call(&a, CHECKPOINTER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	assert_int_equal(take(&a), 0);
	call(&a, WRITER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	assert_int_equal(take(&a), 1);
	call(&a, CHECKPOINTER, WREP_WAL_CHECKPOINT_BYTE, F_UNLCK, 0);
	call(&a, CHECKPOINTER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	assert_int_equal(take(&a), 1);
}

static void end_of_a_checkpoint_may_be_told_before_its_begin_or_never(void **state)
{
	struct fsd_attempts a = {.own = OWN};
	const struct wrep_lock_call begin = {.first = WREP_WAL_CHECKPOINT_BYTE,
					     .last = WREP_WAL_CHECKPOINT_BYTE,
					     .type = F_WRLCK,
					     .pid = WRITER,
					     .tid = WRITER,
					     .at_ns = 1};
	struct wrep_lock_call end = begin;

	end.type = F_UNLCK;
	end.at_ns = 2;
	fsd_attempts_call(&a, &end);
	fsd_attempts_call(&a, &begin);
	call(&a, WRITER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	assert_int_equal(take(&a), 1);
	call(&a, WRITER, WREP_WAL_CHECKPOINT_BYTE, F_WRLCK, 0);
	fsd_attempts_call(&a, NULL); /* some were lost */
	call(&a, WRITER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	assert_int_equal(take(&a), 1);
}

static void who_waits_for_the_lock_is_told_apart(void **state)
{
	struct fsd_attempts a = {.own = OWN};
	bool waits;

	call(&a, WRITER, WREP_WAL_WRITER_BYTE, F_WRLCK, WAITS);
	assert_int_equal(fsd_attempts_take(&a, &waits), 1);
	assert_true(waits);
	call(&a, WRITER, WREP_WAL_WRITER_BYTE, F_WRLCK, -EAGAIN);
	assert_int_equal(fsd_attempts_take(&a, &waits), 1);
	assert_false(waits);
}

static void more_than_there_is_room_for_are_many(void **state)
{
	struct fsd_attempts a = {.own = OWN};

	for (unsigned i = 0; i < 3 * FSD_ATTEMPTS_MAX; i++)
		call(&a, WRITER + (pid_t)i, WREP_WRITER_BYTE, F_WRLCK, -EAGAIN);
	assert_int_equal(take(&a), FSD_ATTEMPTS_MAX);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(refused_writer_counts_in_each_journal_mode),
		cmocka_unit_test(daemon_itself_does_not_count),
		cmocka_unit_test(reader_that_finds_the_wal_index_in_change_does_not_count),
		cmocka_unit_test(checkpointer_does_not_count_until_he_has_done),
		cmocka_unit_test(end_of_a_checkpoint_may_be_told_before_its_begin_or_never),
		cmocka_unit_test(who_waits_for_the_lock_is_told_apart),
		cmocka_unit_test(more_than_there_is_room_for_are_many),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
