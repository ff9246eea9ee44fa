/* What `dqlitefs run` concludes from systemd's properties of a service. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "scope.h"
#include "supervise/systemd/unit_state.h"

#define ACTIVE "ActiveState=active\nMainPID=7\n"
#define CLEAN "ActiveState=inactive\nResult=success\n"
#define FAILED(result, how, status) \
	"ActiveState=failed\nResult=" result "\nExecMainCode=" #how "\nExecMainStatus=" #status "\n"
#define LEFT_FIRST "ActiveExitTimestampMonotonic=10\nExecMainExitTimestampMonotonic=20\n"
#define EXITED_FIRST "ActiveExitTimestampMonotonic=20\nExecMainExitTimestampMonotonic=10\n"
#define TRIED_AT(time) "ConditionTimestampMonotonic=" #time "\n"
#define NO_MAIN_PROCESS "Type=forking\nActiveExitTimestampMonotonic=10\n"
#define TIMEOUTS(start, stop) "TimeoutStartUSec=" start "\nTimeoutStopUSec=" stop "\n"
#define TRIGGER "\nActiveState=active\n"

static struct fsd_instance_state judge(const char *properties)
{
	AUTO_FREE char *text = strdup(properties);
	json_auto_t *units = fsd_unit_parse(text);

	return fsd_unit_judge(units);
}

static void only_an_order_counts_as_a_stop(void **state)
{
	static const struct {
		const char *properties;
		enum fsd_phase phase;
	} rows[] = {
		{ACTIVE, FSD_PHASE_UP},
		{"ActiveState=reloading\n", FSD_PHASE_UP},
		{"ActiveState=activating\nSubState=start\n", FSD_PHASE_STARTING},
		{CLEAN "Job=12\n", FSD_PHASE_STARTING},
		{"ActiveState=deactivating\n", FSD_PHASE_STOPPING},
		{CLEAN LEFT_FIRST, FSD_PHASE_STOPPED},
		{FAILED("exit-code", 1, 143) LEFT_FIRST, FSD_PHASE_STOPPED},
		{FAILED("timeout", 2, 9) LEFT_FIRST, FSD_PHASE_STOPPED},
		{FAILED("exit-code", 0, 0) LEFT_FIRST TRIED_AT(5), FSD_PHASE_STOPPED},
		{FAILED("exit-code", 0, 0) LEFT_FIRST TRIED_AT(30), FSD_PHASE_ENDED},
		{CLEAN LEFT_FIRST TRIED_AT(30), FSD_PHASE_STOPPED},
		{CLEAN LEFT_FIRST TRIED_AT(30) "ConditionResult=no\n", FSD_PHASE_ENDED},
		{CLEAN EXITED_FIRST, FSD_PHASE_ENDED},
		{CLEAN, FSD_PHASE_ENDED},
		{FAILED("exit-code", 1, 143) EXITED_FIRST, FSD_PHASE_ENDED},
		{FAILED("exit-code", 1, 1) LEFT_FIRST, FSD_PHASE_STOPPED},
		{FAILED("exit-code", 1, 1) LEFT_FIRST "Type=notify\n", FSD_PHASE_ENDED},
		{FAILED("exit-code", 1, 143) LEFT_FIRST "Type=notify\n", FSD_PHASE_STOPPED},
		{CLEAN NO_MAIN_PROCESS "RemainAfterExit=no\n", FSD_PHASE_ENDED},
		{CLEAN NO_MAIN_PROCESS "RemainAfterExit=yes\n", FSD_PHASE_STOPPED},
		{FAILED("watchdog", 3, 6) LEFT_FIRST, FSD_PHASE_ENDED},
		{"ActiveState=activating\nSubState=auto-restart\n", FSD_PHASE_ENDED},
		{"ActiveState=activating\nSubState=auto-restart-queued\n", FSD_PHASE_ENDED},
		{"ActiveState=activating\nSubState=auto-restart\nResult=success\n",
		 FSD_PHASE_STARTING},
		{"ActiveState=inactive\nResult=exit-code\n" EXITED_FIRST, FSD_PHASE_STOPPED},
		{"ActiveState=inactive\nResult=exec-condition\n" EXITED_FIRST, FSD_PHASE_ENDED},
		{CLEAN EXITED_FIRST "ExecMainCode=1\nRestart=always\n", FSD_PHASE_STOPPED},
		{CLEAN EXITED_FIRST "ExecMainCode=1\nRestart=on-failure\n", FSD_PHASE_ENDED},
		{ACTIVE "NRestarts=1\n", FSD_PHASE_ENDED},
		{CLEAN EXITED_FIRST TRIGGER, FSD_PHASE_UP},
		{FAILED("exit-code", 1, 1) EXITED_FIRST TRIGGER, FSD_PHASE_ENDED},
		{FAILED("exit-code", 1, 1) "Type=oneshot\n" TRIGGER, FSD_PHASE_UP},
	};

	for (size_t i = 0; i < sizeof(rows) / sizeof(rows[0]); i++)
		if (judge(rows[i].properties).phase != rows[i].phase)
			fail_msg("%s", rows[i].properties);
	assert_string_equal(judge(FAILED("signal", 2, 9)).cause, "it exited with code 137");
	assert_string_equal(judge(CLEAN "ConditionResult=no\n").cause,
			    "a condition of its unit is unmet");
}

static void gone_means_no_process_job_or_trigger(void **state)
{
	assert_true(judge(CLEAN "Job=\nControlGroup=\n\nActiveState=failed\n").is_gone);
	assert_false(judge(ACTIVE).is_gone);
	assert_false(judge(CLEAN "Job=12\n").is_gone);
	assert_false(judge(CLEAN "ControlGroup=/system.slice/app.service\n").is_gone);
	assert_false(judge(CLEAN TRIGGER).is_gone);
}

static void a_long_list_of_names_is_read_to_its_end(void **state)
{
	AUTO_STRV const char **shown = NULL, **names = NULL;
	AUTO_FREE char *text = NULL;
	json_auto_t *unit = NULL;

	for (int i = 0; i < 2000; i++)
		fsd_strv_addf(&shown, "worker@%d.service", i);
	fsd_strv_add(&shown, "\"srv-a\\\\x2db.mount\"");
	text = fsd_strv_join(shown, " ");
	unit = json_pack("{s:s}", "RequiredBy", text);
	names = fsd_unit_names(unit, "RequiredBy");
	assert_int_equal(fsd_strv_length(names), 2001);
	assert_string_equal(names[2000], "srv-a\\x2db.mount");
}

static void timeout_counts_only_in_its_own_phase(void **state)
{
	assert_true(judge("ActiveState=activating\n" TIMEOUTS("1h", "infinity")).is_timed);
	assert_false(judge("ActiveState=activating\n" TIMEOUTS("infinity", "1h")).is_timed);
	assert_true(judge("ActiveState=deactivating\n" TIMEOUTS("infinity", "1h")).is_timed);
	assert_false(judge("ActiveState=deactivating\n" TIMEOUTS("1h", "infinity")).is_timed);
	assert_false(judge(CLEAN "Job=12\n" TIMEOUTS("1h", "1h")).is_timed);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(only_an_order_counts_as_a_stop),
		cmocka_unit_test(gone_means_no_process_job_or_trigger),
		cmocka_unit_test(timeout_counts_only_in_its_own_phase),
		cmocka_unit_test(a_long_list_of_names_is_read_to_its_end),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
