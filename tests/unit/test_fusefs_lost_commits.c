/* When a previous mount bars a journal. Memory files stand in for the directories in fusectl and sysfs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>
#include "mount/lost_commits.h"
#include "scope.h"

#define JOURNAL "a.db-journal"

static int in_fusectl, in_sysfs; /* a descriptor, or -errno */

int __wrap_fsd_kernel_open_in(const char *type, const char *path, int flags);
int __wrap_fsd_kernel_open_in(const char *type, const char *path, int flags)
{
	const int answer = strcmp(type, "sysfs") == 0 ? in_sysfs : in_fusectl;

	return answer < 0 ? answer : dup(answer);
}

static bool bars_after_restart(int sysfs_at_mount, int fusectl_now, int sysfs_now)
{
	in_fusectl = -EPERM;
	in_sysfs = sysfs_at_mount;
	fsd_lost_commits_mounted("data", 52, 1, true);
	fsd_lost_commits_record(JOURNAL);
	fsd_lost_commits_mounted("data", 53, 2, true);
	in_fusectl = fusectl_now;
	in_sysfs = sysfs_now;
	return fsd_lost_commits_bar(JOURNAL);
}

static void mount_that_may_exist_bars_the_journal(void **state)
{
	AUTO_CLOSE const int ours = memfd_create("ours", MFD_CLOEXEC);

	assert_true(bars_after_restart(ours, ours, ours));
	assert_true(bars_after_restart(ours, ours, -EMFILE));
	assert_true(bars_after_restart(ours, -EPERM, ours));
	assert_true(bars_after_restart(ours, -EPERM, -EPERM));
	assert_true(bars_after_restart(-EPERM, ours, ours));
	assert_true(bars_after_restart(-ENOENT, ours, -ENOENT));
}

static void mount_that_has_ended_bars_nothing(void **state)
{
	AUTO_CLOSE const int ours = memfd_create("ours", MFD_CLOEXEC);
	AUTO_CLOSE const int later = memfd_create("later", MFD_CLOEXEC);

	assert_false(bars_after_restart(ours, -ENOENT, -ENOENT));
	assert_false(bars_after_restart(ours, later, later));
	assert_false(bars_after_restart(ours, later, -ENOENT));
	assert_false(bars_after_restart(ours, -EPERM, -ENOENT));
}

static void records_return_after_a_failed_write(void **state)
{
	const size_t record_bytes = 24;
	char directory[] = "/tmp/lost-commits-XXXXXX";
	struct rlimit limit;
	uint32_t device;

	assert_non_null(mkdtemp(directory));
	AUTO_CLOSE const int state_fd = open(directory, O_PATH | O_CLOEXEC);

	assert_int_equal(fsd_lost_commits_open(state_fd), 0);
	AUTO_CLOSE const int fd = openat(state_fd, "lost-commits", O_RDONLY | O_CLOEXEC);

	assert_false(unlinkat(state_fd, "lost-commits", 0) || rmdir(directory));
	in_fusectl = in_sysfs = -EPERM;
	fsd_lost_commits_mounted("data", 52, 1, true);
	getrlimit(RLIMIT_FSIZE, &limit);
	setrlimit(RLIMIT_FSIZE, &(struct rlimit){record_bytes + 1, limit.rlim_max});
	fsd_lost_commits_record(JOURNAL);
	setrlimit(RLIMIT_FSIZE, &limit);
	assert_int_equal(lseek(fd, 0, SEEK_END), 0);
	fsd_lost_commits_record("b.db-journal");
	for (size_t i = 0; i < 3; i++) {
		assert_int_equal(pread(fd, &device, sizeof device, (off_t)(i * record_bytes)),
				 sizeof device);
		assert_int_equal(device, 52);
	}
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(records_return_after_a_failed_write),
		cmocka_unit_test(mount_that_may_exist_bars_the_journal),
		cmocka_unit_test(mount_that_has_ended_bars_nothing),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
