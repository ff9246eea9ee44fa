/* When `dqlitefs run` gives up a start or a stop that its manager would await for ever. */
#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "raftlog.h"
#include "supervise/run/proxy.h"
#include "supervise/workload.h"

#define SLOW_STOP_CALLS 3

static struct manager {
	bool is_timed, has_killed;
	unsigned stops;
} manager;

static int look(struct fsd_workload *w, struct fsd_instance_state *out)
{
	out->is_timed = manager.is_timed;
	out->is_gone = manager.has_killed || manager.stops == SLOW_STOP_CALLS;
	return 0;
}

static int stop(struct fsd_workload *w)
{
	return ++manager.stops < SLOW_STOP_CALLS ? -EINPROGRESS : 0;
}

static int kill_all(struct fsd_workload *w)
{
	manager.has_killed = true;
	return 0;
}

static const struct fsd_workload_kind kind = {.look = look, .stop = stop, .kill = kill_all};

static bool stop_kills(bool is_timed, const _Atomic uint64_t *progress_ms, uint64_t grace_ms)
{
	struct fsd_workload w = {.kind = &kind, .progress_ms = progress_ms, .grace_ms = grace_ms};

	manager = (struct manager){.is_timed = is_timed};
	assert_int_equal(fsd_workload_stop(&w), 0);
	return manager.has_killed;
}

static void slow_stop_needs_its_own_timeout_or_progress(void **state)
{
	const _Atomic uint64_t now_ms = rlog_clock_ms(), stalled_ms = now_ms - FSD_STALL_MS;

	assert_true(stop_kills(false, NULL, 0));
	assert_false(stop_kills(true, NULL, 0));
	assert_false(stop_kills(false, &now_ms, 0));
	assert_true(stop_kills(false, &stalled_ms, 0));
	assert_true(stop_kills(true, &now_ms, 1));
}

static bool has_stalled(enum fsd_proxy_state proxy, bool is_timed, uint64_t writes,
			uint64_t period_ms)
{
	const struct fsd_run_health_options options = {.start_period_ms = period_ms};
	struct fsd_proxy_board board = {.state = proxy,
					.progress_ms = rlog_clock_ms() - FSD_STALL_MS};
	struct fsd_run_health health = fsd_run_health_begin(&options);
	struct fsd_workload w = {.kind = &kind};

	manager = (struct manager){.is_timed = is_timed};
	fsd_run_health_observe(&health, writes);
	return fsd_proxy_start_has_stalled(&w, &board, &health);
}

static void slow_start_needs_its_own_timeout_or_progress(void **state)
{
	assert_true(has_stalled(FSD_PROXY_STARTING, false, 0, 0));
	assert_false(has_stalled(FSD_PROXY_STARTING, true, 0, 0));
	assert_false(has_stalled(FSD_PROXY_STARTING, false, 1, 0));
	assert_false(has_stalled(FSD_PROXY_STARTING, false, 0, FSD_APP_START_MAX_MS));
	assert_false(has_stalled(FSD_PROXY_UP, false, 0, 0));
	assert_false(has_stalled(FSD_PROXY_PAUSED, false, 0, 0));
}

static void hung_stop_of_an_operator_is_no_stalled_start(void **state)
{
	setenv("JOBS", "71 app.service stop running", 1);
	assert_false(has_stalled(FSD_PROXY_STARTING, false, 0, 0));
	setenv("JOBS", "71 app.service restart running", 1);
	assert_true(has_stalled(FSD_PROXY_STARTING, false, 0, 0));
}

/* The leader's status, with one standby whose `run` reports this. */
static json_t *status_with(const char *state, const char *failure, bool has_timed_out)
{
	return json_pack(
		"{s:s, s:{s:s}, s:[{s:s, s:s, s:b}, {s:s, s:s, s:b}], s:[{s:s, s:s}, {s:s, s:s, s:s?, s:s, s:s}], s:{s:{s:{s:b}}}}",
		"node", "1", "leader", "node", "1", "members", "node", "1", "role", "voter",
		"connected", 1, "node", "2", "role", "voter", "connected", 1, "application", "node",
		"1", "state", "starting", "node", "2", "state", state, "last_failure", failure,
		"hindrance", "none", "failover", "accepts", "facts", "2", "application",
		"has_timed_out", (int)has_timed_out);
}

/* How often a start that keeps stalling is extended. It takes `status`. */
static unsigned extensions(bool is_container, json_t *status)
{
	const struct fsd_workload_kind its_kind = {.is_container = is_container};
	const struct fsd_workload w = {.kind = &its_kind};
	struct fsd_proxy_board board = {0};
	unsigned count = 0;

	for (unsigned i = 0; i < 3; i++)
		count += fsd_proxy_extend_start(&w, &board, status);
	json_decref(status);
	return count;
}

static void slow_start_of_containers_goes_on_only_if_no_standby_might_do_better(void **state)
{
	assert_int_equal(extensions(true, status_with("stopped", NULL, false)), 1);
	assert_int_equal(extensions(true, status_with("standby", "in any words", true)), 1);
	assert_int_equal(extensions(true,
				    status_with("standby", "its start makes no progress", false)),
			 0);
	assert_int_equal(extensions(true, status_with("standby", "it exited", false)), 0);
	assert_int_equal(extensions(true, status_with("standby", NULL, false)), 0);
	assert_int_equal(extensions(true, NULL), 0);
	assert_int_equal(extensions(false, status_with("stopped", NULL, false)), 0);
}

static void next_machine_gets_the_longer_time_although_a_third_has_not_tried(void **state)
{
	json_t *status = status_with("standby", NULL, false);

	json_array_append_new(json_object_get(status, "members"), json_pack("{s:s}", "node", "3"));
	json_object_set_new(json_object_get(status, "facts"), "3",
			    json_pack("{s:{s:b}}", "application", "has_timed_out", 1));
	assert_int_equal(extensions(true, status), 1);
}

static char directory[] = "/var/tmp/deadlines-XXXXXX";

/* Makes a stand-in for systemctl, which prints $JOBS. */
static int make_client(void **state)
{
	FILE *file = mkdtemp(directory) && !chdir(directory) ? fopen("systemctl", "we") : NULL;

	if (!file)
		return -1;
	fputs("#!/bin/sh\necho \"$JOBS\"\n", file);
	return fclose(file) || chmod("systemctl", 0700) || setenv("PATH", directory, 1);
}

static int remove_client(void **state)
{
	return unlink("systemctl") || rmdir(directory);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(slow_stop_needs_its_own_timeout_or_progress),
		cmocka_unit_test(slow_start_needs_its_own_timeout_or_progress),
		cmocka_unit_test(
			slow_start_of_containers_goes_on_only_if_no_standby_might_do_better),
		cmocka_unit_test(next_machine_gets_the_longer_time_although_a_third_has_not_tried),
		cmocka_unit_test(hung_stop_of_an_operator_is_no_stalled_start),
	};

	return cmocka_run_group_tests(tests, make_client, remove_client);
}
