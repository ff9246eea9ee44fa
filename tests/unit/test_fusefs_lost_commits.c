/* When a previous mount bars a journal. Memory files stand in for the directories in fusectl and sysfs. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <string.h>
#include <sys/mman.h>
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
	fsd_lost_commits_note(JOURNAL, true);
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

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(mount_that_may_exist_bars_the_journal),
		cmocka_unit_test(mount_that_has_ended_bars_nothing),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
