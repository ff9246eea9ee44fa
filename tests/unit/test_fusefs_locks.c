/* Who holds a POSIX lock, of files on a tmpfs, whose device's major number is 0 like a mount's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/wait.h>
#include <unistd.h>
#include "mount/locks.h"

#define BYTE WREP_EXCLUSIVE_BYTE

static char path[] = "/dev/shm/fsd-locks-XXXXXX";
static int fd = -1;
static struct fsd_locked_file file;

static int setup(void **state)
{
	struct stat st;

	fd = mkstemp(path);
	assert_true(fd >= 0);
	assert_int_equal(fstat(fd, &st), 0);
	if (major(st.st_dev) != 0)
		return -1;
	file = (struct fsd_locked_file){.device = minor(st.st_dev), .number = st.st_ino};
	return 0;
}

static int teardown(void **state)
{
	close(fd);
	return unlink(path);
}

static void lock(int of, short type, off_t start, off_t len)
{
	struct flock l = {.l_type = type, .l_whence = SEEK_SET, .l_start = start, .l_len = len};

	if (fcntl(of, F_SETLK, &l) < 0)
		abort();
}

/* A process that locks, and waits until it is killed. `len` 0: to the end, wherever that will be. */
static pid_t start_holder(short type, off_t start, off_t len)
{
	int ready[2];
	char byte;
	pid_t pid;

	assert_int_equal(pipe(ready), 0);
	pid = fork();
	if (!pid) {
		int own = open(path, O_RDWR);

		lock(own, type, start, len);
		if (write(ready[1], "", 1) < 0)
			abort();
		for (;;)
			pause();
	}
	close(ready[1]);
	assert_int_equal(read(ready[0], &byte, 1), 1);
	close(ready[0]);
	return pid;
}

static void end(pid_t pid)
{
	kill(pid, SIGKILL);
	waitpid(pid, NULL, 0);
}

static void holder_of_a_write_lock_on_the_byte_is_found(void **state)
{
	pid_t pid = start_holder(F_WRLCK, BYTE - 10, 20);

	assert_int_equal(fsd_lock_holder(&file, BYTE), pid);
	assert_int_equal(fsd_lock_holder(&file, BYTE + 10), 0);
	assert_int_equal(fsd_hold_of(&file, pid), WREP_HOLD_POSIX);
	end(pid);
	assert_int_equal(fsd_lock_holder(&file, BYTE), 0);
}

static void of_several_owners_the_known_one_is_named_while_it_has_a_lock(void **state)
{
	const struct wrep_bytes bytes = {BYTE, BYTE + 10}, others = {BYTE + 20, BYTE + 30};
	enum { COUNT = 100 }; /* more than the kernel tells at once */
	pid_t pids[COUNT];

	assert_int_equal(fsd_lock_owner(&file, &bytes, 0), 0);
	for (int i = 0; i < COUNT; i++)
		pids[i] = start_holder(F_RDLCK, BYTE + i % 10, 1);
	for (int i = 0; i < COUNT; i++)
		assert_int_equal(fsd_lock_owner(&file, &bytes, pids[i]), pids[i]);
	assert_int_equal(fsd_lock_owner(&file, &others, pids[0]), 0);
	for (int i = 0; i < COUNT - 1; i++)
		end(pids[i]);
	assert_int_equal(fsd_lock_owner(&file, &bytes, pids[0]), pids[COUNT - 1]);
	end(pids[COUNT - 1]);
}

static void write_lock_counts_for_its_process_and_its_bytes_only(void **state)
{
	const struct wrep_bytes bytes = {BYTE, BYTE + 1}, others = {BYTE + 2, BYTE + 3};
	const pid_t writer = start_holder(F_WRLCK, BYTE + 1, 1);
	const pid_t reader = start_holder(F_RDLCK, BYTE, 1);

	assert_true(fsd_has_lock(&file, writer, &bytes, false));
	assert_false(fsd_has_lock(&file, writer, &others, false));
	assert_false(fsd_has_lock(&file, reader, &bytes, false));
	assert_true(fsd_has_lock(&file, reader, &bytes, true));
	end(writer);
	end(reader);
	assert_false(fsd_has_lock(&file, writer, &bytes, false));
	assert_int_equal(flock(fd, LOCK_EX), 0);
	assert_false(fsd_has_lock(&file, getpid(), &bytes, false));
	assert_int_equal(flock(fd, LOCK_UN), 0);
}

static void lock_of_the_whole_file_is_a_mutex(void **state)
{
	pid_t pid = start_holder(F_WRLCK, 0, 0);

	assert_int_equal(fsd_hold_of(&file, pid), WREP_HOLD_MUTEX);
	end(pid);
	assert_int_equal(flock(fd, LOCK_EX), 0);
	assert_int_equal(fsd_hold_of(&file, getpid()), WREP_HOLD_MUTEX);
	assert_int_equal(fsd_lock_holder(&file, BYTE), 0);
	assert_int_equal(flock(fd, LOCK_UN), 0);
}

static void ofd_lock_has_a_holder_without_a_process(void **state)
{
	struct flock l = {.l_type = F_WRLCK, .l_whence = SEEK_SET, .l_start = BYTE, .l_len = 1};
	int own = open(path, O_RDWR);

	assert_int_equal(fcntl(own, F_OFD_SETLK, &l), 0);
	assert_int_equal(fsd_hold_of(&file, getpid()), WREP_HOLD_OFD);
	assert_int_equal(fsd_lock_holder(&file, BYTE), -1);
	close(own);
	assert_int_equal(fsd_lock_holder(&file, BYTE), 0);
}

static void read_lock_is_none(void **state)
{
	pid_t pid = start_holder(F_RDLCK, BYTE, 1);

	assert_int_equal(fsd_lock_holder(&file, BYTE), 0);
	assert_int_equal(fsd_hold_of(&file, pid), WREP_HOLD_OPEN);
	end(pid);
}

static void lock_of_another_process_is_not_this_ones(void **state)
{
	pid_t holder = start_holder(F_WRLCK, BYTE, 1), other = start_holder(F_WRLCK, BYTE + 1, 1);

	assert_int_equal(fsd_hold_of(&file, holder), WREP_HOLD_KEPT);
	assert_int_equal(fsd_hold_of(&file, other), WREP_HOLD_OPEN);
	end(holder);
	end(other);
}

static void lock_by_any_of_several_descriptors_is_held(void **state)
{
	int first = open(path, O_RDWR), second = open(path, O_RDWR), third = open(path, O_RDWR);

	lock(second, F_WRLCK, BYTE, 1);
	assert_int_equal(fsd_hold_of(&file, getpid()), WREP_HOLD_KEPT);
	lock(third, F_UNLCK, BYTE, 1);
	assert_int_equal(fsd_hold_of(&file, getpid()), WREP_HOLD_OPEN);
	close(first);
	close(second);
	close(third);
}

static void process_without_a_descriptor_is_told_from_one_that_is_gone(void **state)
{
	pid_t pid = fork();

	if (!pid) {
		close(fd);
		for (;;)
			pause();
	}
	while (fsd_hold_of(&file, pid) != WREP_HOLD_NONE)
		usleep(1000);
	end(pid);
	assert_int_equal(fsd_hold_of(&file, pid), WREP_HOLD_UNKNOWN);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(holder_of_a_write_lock_on_the_byte_is_found),
		cmocka_unit_test(of_several_owners_the_known_one_is_named_while_it_has_a_lock),
		cmocka_unit_test(write_lock_counts_for_its_process_and_its_bytes_only),
		cmocka_unit_test(lock_of_the_whole_file_is_a_mutex),
		cmocka_unit_test(ofd_lock_has_a_holder_without_a_process),
		cmocka_unit_test(read_lock_is_none),
		cmocka_unit_test(lock_of_another_process_is_not_this_ones),
		cmocka_unit_test(lock_by_any_of_several_descriptors_is_held),
		cmocka_unit_test(process_without_a_descriptor_is_told_from_one_that_is_gone),
	};

	return cmocka_run_group_tests(tests, setup, teardown);
}
