/* The base library: durable.h, whole.h, bytes.h, allowance.h and scope.h. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include "allowance.h"
#include "bytes.h"
#include "durable.h"
#include "scope.h"
#include "whole.h"

/* ---- system calls, which the linker sends here ---- */

/* A letter for each call: Write, Sync of a file, Close, Rename, sync of a Directory. */
static char calls[32];
static char failing;	  /* the call that fails with EIO, or 0 */
static bool is_piecemeal; /* transfers alternate between EINTR and two bytes */
static bool was_interrupted;

int __real_close(int fd);
int __real_renameat(int from_fd, const char *from, int to_fd, const char *to);
ssize_t __real_pwrite64(int fd, const void *buf, size_t len, off_t off);
ssize_t __real_pread64(int fd, void *buf, size_t len, off_t off);
int __wrap_fsync(int fd);
int __wrap_close(int fd);
int __wrap_renameat(int from_fd, const char *from, int to_fd, const char *to);
ssize_t __wrap_pwrite64(int fd, const void *buf, size_t len, off_t off);
ssize_t __wrap_pread64(int fd, void *buf, size_t len, off_t off);

static bool fails(char call)
{
	const size_t count = strlen(calls);

	if (count < sizeof(calls) - 1)
		calls[count] = call;
	errno = EIO;
	return call == failing;
}

static bool is_interrupted(size_t *len)
{
	if (!is_piecemeal)
		return false;
	*len = *len < 2 ? *len : 2;
	errno = EINTR;
	was_interrupted = !was_interrupted;
	return was_interrupted;
}

int __wrap_fsync(int fd)
{
	struct stat st;

	assert_int_equal(fstat(fd, &st), 0);
	return fails(S_ISDIR(st.st_mode) ? 'D' : 'S') ? -1 : 0;
}

int __wrap_close(int fd)
{
	const int rv = __real_close(fd);

	return fails('C') ? -1 : rv;
}

int __wrap_renameat(int from_fd, const char *from, int to_fd, const char *to)
{
	return fails('R') ? -1 : __real_renameat(from_fd, from, to_fd, to);
}

ssize_t __wrap_pwrite64(int fd, const void *buf, size_t len, off_t off)
{
	return fails('W') || is_interrupted(&len) ? -1 : __real_pwrite64(fd, buf, len, off);
}

ssize_t __wrap_pread64(int fd, void *buf, size_t len, off_t off)
{
	return is_interrupted(&len) ? -1 : __real_pread64(fd, buf, len, off);
}

/* ---- a directory with the file "name" ---- */

static char dir[32];
static int dir_fd;

static int setup(void **state)
{
	strcpy(dir, "/tmp/dqlitefs-base-XXXXXX");
	dir_fd = mkdtemp(dir) ? open(dir, O_RDONLY | O_DIRECTORY) : -1;
	return dir_fd < 0 || rlog_replace_file(dir_fd, "draft", "name", "old", 3);
}

static int teardown(void **state)
{
	failing = 0;
	is_piecemeal = false;
	unlinkat(dir_fd, "draft", 0);
	unlinkat(dir_fd, "name", 0);
	close(dir_fd);
	return rmdir(dir);
}

static void watch(char to_fail)
{
	memset(calls, 0, sizeof(calls));
	failing = to_fail;
}

static void assert_content(const char *expected)
{
	AUTO_CLOSE const int fd = openat(dir_fd, "name", O_RDONLY);
	AUTO_FREE char *text = NULL;

	assert_int_equal(rlog_stream_read_all(fd, 100, &text), strlen(expected));
	assert_string_equal(text, expected);
}

/* ---- the tests ---- */

static void replacement_that_fails_at_any_step_leaves_a_whole_file(void **state)
{
	static const struct {
		char failing;
		const char *calls, *content;
	} cases[] = {
		{'W', "WC", "old"},   {'S', "WSC", "old"},     {'C', "WSC", "old"},
		{'R', "WSCR", "old"}, {'D', "WSCRD", "newer"}, {0, "WSCRD", "newer"},
	};

	for (size_t i = 0; i < sizeof(cases) / sizeof(*cases); i++) {
		watch(0);
		assert_int_equal(rlog_replace_file(dir_fd, "draft", "name", "old", 3), 0);
		watch(cases[i].failing);
		assert_int_equal(rlog_replace_file(dir_fd, "draft", "name", "newer", 5),
				 failing ? -EIO : 0);
		assert_string_equal(calls, cases[i].calls);
		assert_content(cases[i].content);
		assert_int_equal(faccessat(dir_fd, "draft", F_OK, 0), -1);
	}
}

static void draft_that_is_a_link_is_not_followed(void **state)
{
	assert_int_equal(symlinkat("name", dir_fd, "draft"), 0);
	assert_int_equal(rlog_replace_file(dir_fd, "draft", "name", "newer", 5), -ELOOP);
	assert_content("old");
}

static void removal_syncs_the_directory_also_for_a_missing_file(void **state)
{
	watch('D');
	assert_int_equal(rlog_remove_file(dir_fd, "name"), -EIO);
	watch(0);
	assert_int_equal(rlog_remove_file(dir_fd, "name"), 0);
	assert_string_equal(calls, "D");
	assert_int_equal(faccessat(dir_fd, "name", F_OK, 0), -1);
}

static void short_and_interrupted_transfers_are_continued(void **state)
{
	AUTO_CLOSE const int fd = openat(dir_fd, "name", O_RDWR);
	AUTO_FREE char *text = NULL;
	char buf[16];

	is_piecemeal = true;
	assert_int_equal(rlog_write_all(fd, "1234567", 7, 3), 0);
	assert_content("old1234567");
	assert_int_equal(rlog_read_exact(fd, buf, 9, 1), 0);
	assert_memory_equal(buf, "ld1234567", 9);
	assert_int_equal(rlog_read_some(fd, buf, sizeof(buf), 5), 5);
	assert_int_equal(rlog_read_exact(fd, buf, 10, 1), -EIO);
	assert_int_equal(rlog_read_stored(fd, buf, 10, 1), -EBADMSG);
	assert_int_equal(rlog_stream_read_all(fd, 9, &text), -EFBIG);
}

/* The peer sends one more byte. */
static int send_a_byte(void *arg, int fd, short events)
{
	return rlog_stream_write(*(int *)arg, "x", 1);
}

static void receiving_waits_for_the_rest_and_reports_a_closed_peer(void **state)
{
	int fds[2];
	const struct rlog_waiter waiter = {send_a_byte, &fds[1]};
	char buf[4];

	assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM, 0, fds), 0);
	assert_int_equal(rlog_send_whole(fds[1], "ab", 2, &waiter), 0);
	assert_int_equal(rlog_receive_whole(fds[0], buf, 4, &waiter), 0);
	assert_memory_equal(buf, "abxx", 4);
	close(fds[1]);
	assert_int_equal(rlog_receive_whole(fds[0], buf, 1, &waiter), -ECONNRESET);
	assert_int_equal(rlog_send_whole(fds[0], "a", 1, &waiter), -EPIPE);
	close(fds[0]);
}

static void numbers_have_their_byte_order(void **state)
{
	uint8_t bytes[9];

	rlog_put64(bytes + 1, UINT64_C(0xf8f7f6f5f4f3f2f1));
	assert_memory_equal(bytes + 1, "\xf1\xf2\xf3\xf4\xf5\xf6\xf7\xf8", 8);
	assert_int_equal(rlog_get64(bytes + 1), UINT64_C(0xf8f7f6f5f4f3f2f1));
	assert_int_equal(rlog_get_be32(bytes + 1), 0xf1f2f3f4);
	rlog_put_be32(bytes, 0x81020304);
	assert_memory_equal(bytes, "\x81\x02\x03\x04", 4);
}

static void allowance_counts_what_it_refuses_until_the_next_period(void **state)
{
	struct rlog_allowance a = {0};

	assert_true(rlog_allowance_take(&a, 50, 2, 100));
	assert_true(rlog_allowance_take(&a, 60, 2, 100));
	assert_false(rlog_allowance_take(&a, 149, 2, 100));
	assert_true(rlog_allowance_take(&a, 150, 2, 100));
	assert_int_equal(rlog_allowance_held_back(&a), 1);
	assert_int_equal(rlog_allowance_held_back(&a), 0);
}

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;

static int open_two_and_keep_one(void)
{
	LOCK_SCOPE(mutex);
	AUTO_CLOSE const int closed = dup(dir_fd);
	AUTO_CLOSE int kept = dup(closed);

	assert_int_equal(pthread_mutex_trylock(&mutex), EBUSY);
	errno = ENOSPC;
	return TAKE_FD(kept);
}

static void scope_releases_what_is_not_taken_and_keeps_errno(void **state)
{
	int fd;

	watch(0);
	fd = open_two_and_keep_one();
	assert_int_equal(errno, ENOSPC);
	assert_string_equal(calls, "C");
	assert_int_equal(close(fd), 0);
	assert_int_equal(pthread_mutex_trylock(&mutex), 0);
	pthread_mutex_unlock(&mutex);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, setup, teardown)

int main(void)
{
	const struct CMUnitTest tests[] = {
		TEST(replacement_that_fails_at_any_step_leaves_a_whole_file),
		TEST(draft_that_is_a_link_is_not_followed),
		TEST(removal_syncs_the_directory_also_for_a_missing_file),
		TEST(short_and_interrupted_transfers_are_continued),
		TEST(receiving_waits_for_the_rest_and_reports_a_closed_peer),
		TEST(numbers_have_their_byte_order),
		TEST(allowance_counts_what_it_refuses_until_the_next_period),
		TEST(scope_releases_what_is_not_taken_and_keeps_errno),
	};

	return cmocka_run_group_tests_name("raftlog_base", tests, NULL, NULL);
}
