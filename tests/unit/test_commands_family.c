/* Which processes `drill --crash` would kill. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <unistd.h>

#include <cmocka.h>

#include "supervise/family.h"

/* An engine in another PID namespace, or an outdated look, gives the number of an unrelated process. */
static void stranger_with_a_containers_number_is_spared(void **state)
{
	json_auto_t *memory =
		json_pack("{s:[{s:s, s:{s:s, s:i}}]}", "containers", "Id", "0123456789abcdef",
			  "State", "Status", "running", "Pid", getpid());
	struct fsd_workload w = {.kind = &fsd_kind_container, .memory = memory};

	assert_null(fsd_family_of(&w, 0));
}

static void ended_command_has_no_processes(void **state)
{
	assert_null(fsd_family_of(NULL, 0));
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(stranger_with_a_containers_number_is_spared),
		cmocka_unit_test(ended_command_has_no_processes),
	};

	return cmocka_run_group_tests(tests, NULL, NULL);
}
