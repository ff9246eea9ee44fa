/* The runner of child processes, with real children. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/wait.h>
#include "base/child.h"
#include "scope.h"

#define PATIENCE_MS 60000
#define SHELL(script) .argv = ((const char *const[]){"sh", "-c", script, NULL})
#define CHILD(...) FSD_AUTO_CHILD struct fsd_child child = {__VA_ARGS__}

static void streams_and_exit_code_are_captured(void **state)
{
	CHILD(SHELL("cat; printf 'a\\0b' >&2; exit 3"), .input = "in\n", .timeout_ms = PATIENCE_MS);

	assert_int_equal(fsd_child_run(&child), -EIO);
	assert_int_equal(child.code, 3);
	assert_string_equal(child.output, "in\n");
	assert_string_equal(child.errors, "a\nb");
	assert_string_equal(child.failure, "exited with 3");
}

static void errors_can_join_the_output(void **state)
{
	CHILD(SHELL("echo 1; echo 2 >&2; cat; echo 3"), .errors_fd = STDOUT_FILENO,
	      .timeout_ms = PATIENCE_MS);

	assert_int_equal(fsd_child_run(&child), 0);
	assert_string_equal(child.output, "1\n2\n3\n");
	assert_string_equal(child.errors, "");
	assert_string_equal(child.failure, "");
}

static void large_output_is_whole(void **state)
{
	CHILD(SHELL("yes | head -c 5000000 >&2; yes | head -c 9000000; echo end"),
	      .timeout_ms = PATIENCE_MS);

	assert_int_equal(fsd_child_run(&child), 0);
	assert_int_equal(strlen(child.errors), 5000000);
	assert_string_equal(child.output + 9000000, "end\n");
}

static int grow_output(void *hangs)
{
	if (ftruncate(STDOUT_FILENO, FSD_CHILD_OUTPUT_MAX + 1))
		return -errno;
	return hangs ? pause() : 0;
}

static void too_much_output_is_an_error_also_while_the_child_runs(void **state)
{
	for (int hangs = 0; hangs < 2; hangs++) {
		CHILD(.prepare = grow_output, .arg = hangs ? &hangs : NULL,
		      .timeout_ms = PATIENCE_MS);

		assert_int_equal(fsd_child_run(&child), -EFBIG);
		assert_int_equal(child.code, -1);
		assert_string_equal(child.failure, "printed more than 64 MiB");
	}
}

static void hung_child_is_killed_with_its_group(void **state)
{
	CHILD(SHELL("trap '' TERM; echo began >&2; sleep 600 & echo; wait"), .timeout_ms = 200,
	      .has_own_session = true);
	int ends[2];
	char byte;

	assert_int_equal(pipe2(ends, O_CLOEXEC), 0);
	child.output_fd = ends[1];
	assert_int_equal(fsd_child_start(&child), 0);
	close(ends[1]);
	assert_int_equal(read(ends[0], &byte, 1), 1); /* the grandchild exists */
	assert_int_equal(fsd_child_wait(&child), -ETIMEDOUT);
	assert_string_equal(child.failure, "did not end within 0.2 s");
	assert_string_equal(child.errors, "began\n");
	assert_int_equal(poll(&(struct pollfd){.fd = ends[0]}, 1, PATIENCE_MS),
			 1); /* no writer is left */
	close(ends[0]);
}

static void process_that_the_child_leaves_behind_delays_nothing(void **state)
{
	CHILD(SHELL("sleep 600 & echo $!"), .timeout_ms = PATIENCE_MS);

	assert_int_equal(fsd_child_run(&child), 0);
	assert_true(strtol(child.output, NULL, 10) > 1);
	assert_int_equal(kill((pid_t)strtol(child.output, NULL, 10), SIGKILL), 0);
}

static void poll_does_not_wait_and_a_cancel_kills(void **state)
{
	AUTO_CLOSE const int fd = eventfd(0, EFD_CLOEXEC);
	CHILD(SHELL("exec sleep 600"), .timeout_ms = PATIENCE_MS, .cancel_fd = fd);

	assert_int_equal(fsd_child_start(&child), 0);
	assert_int_equal(fsd_child_poll(&child), -EINPROGRESS);
	assert_int_equal(eventfd_write(fd, 1), 0);
	assert_int_equal(fsd_child_wait(&child), -ECANCELED);
	assert_int_equal(child.pid, 0);
}

static void missing_program_differs_from_exit_code_127(void **state)
{
	CHILD(SHELL("exit 127"), .program = "/nonexistent/sh", .timeout_ms = PATIENCE_MS);

	assert_int_equal(fsd_child_run(&child), -ENOENT);
	assert_int_equal(child.code, -1);
	assert_string_equal(child.failure, "could not start: No such file or directory");
}

static void lost_exit_code_is_no_success(void **state)
{
	CHILD(SHELL("true"), .timeout_ms = PATIENCE_MS);

	assert_int_equal(fsd_child_start(&child), 0);
	assert_int_equal(waitpid(child.pid, NULL, 0), child.pid);
	assert_int_equal(fsd_child_wait(&child), -ECHILD);
}

static void blocked_and_ignored_signals_of_the_caller_do_no_harm(void **state)
{
	CHILD(SHELL("kill $$"), .timeout_ms = PATIENCE_MS);
	sigset_t all, before;

	sigfillset(&all);
	sigprocmask(SIG_BLOCK, &all, &before);
	signal(SIGCHLD, SIG_IGN);
	assert_int_equal(fsd_child_run(&child), -EIO);
	sigprocmask(SIG_SETMASK, &before, NULL);
	assert_int_equal(child.signal, SIGTERM);
	assert_int_equal(child.code, -1);
}

static void closed_streams_of_the_caller_lose_no_output(void **state)
{
	CHILD(SHELL("cat"), .input = "text", .timeout_ms = PATIENCE_MS);
	AUTO_CLOSE const int in = dup(STDIN_FILENO), out = dup(STDOUT_FILENO);
	int rv;

	close(STDIN_FILENO);
	close(STDOUT_FILENO);
	rv = fsd_child_run(&child);
	dup2(in, STDIN_FILENO);
	dup2(out, STDOUT_FILENO);
	assert_int_equal(rv, 0);
	assert_string_equal(child.output, "text");
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(streams_and_exit_code_are_captured),
		cmocka_unit_test(errors_can_join_the_output),
		cmocka_unit_test(large_output_is_whole),
		cmocka_unit_test(too_much_output_is_an_error_also_while_the_child_runs),
		cmocka_unit_test(hung_child_is_killed_with_its_group),
		cmocka_unit_test(process_that_the_child_leaves_behind_delays_nothing),
		cmocka_unit_test(poll_does_not_wait_and_a_cancel_kills),
		cmocka_unit_test(missing_program_differs_from_exit_code_127),
		cmocka_unit_test(lost_exit_code_is_no_success),
		cmocka_unit_test(blocked_and_ignored_signals_of_the_caller_do_no_harm),
		cmocka_unit_test(closed_streams_of_the_caller_lose_no_output),
	};

	return cmocka_run_group_tests_name("fusefs_child", tests, NULL, NULL);
}
