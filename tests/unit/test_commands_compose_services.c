/* Whose crash counts in a Compose project: that of a service which has appeared since our start does, and that of a tool does not. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "supervise/containers/compose.h"
#include "supervise/workload.h"

/* Stands in for Docker and Compose. The project has one container, and no event. */
static const char client[] =
	"#!/bin/sh\n"
	"case $* in\n"
	"ps*) echo id ;;\n"
	"container*) echo \"$CONTAINERS\" ;;\n"
	"*config) printf 'services:\\n  site:\\n    image: a\\n  tool:\\n    profiles:\\n      - tools\\n' ;;\n"
	"esac\n";

static char directory[] = "/var/tmp/services-XXXXXX";

/* The project's phase with only this container. */
static enum fsd_phase look(struct fsd_workload *w, const char *service, const char *policy,
			   const char *status)
{
	json_auto_t *containers =
		json_pack("[{s:s, s:s, s:{s:{s:s, s:s}}, s:{s:{s:s}}, s:{s:s, s:i, s:s}}]", "Id",
			  service, "Name", directory, "Config", "Labels",
			  FSD_COMPOSE_LABEL "service", service,
			  FSD_COMPOSE_LABEL "project.working_dir", directory, "HostConfig",
			  "RestartPolicy", "Name", policy, "State", "Status", status, "ExitCode", 7,
			  "StartedAt", "1");
	char *text = json_dumps(containers, 0);
	struct fsd_instance_state observed;

	setenv("CONTAINERS", text, 1);
	free(text);
	assert_int_equal(fsd_kind_compose.look(w, &observed), 0);
	return observed.phase;
}

/* Our start runs the service `old`. An operator replaces its container by one of `service`, which crashes. */
static enum fsd_phase phase_after_crash(const char *service, const char *policy)
{
	struct fsd_workload w = {.kind = &fsd_kind_compose,
				 .engine = "docker",
				 .tool = fsd_strv_copy(FSD_STRV("docker", "compose")),
				 .memory = json_pack("{s:s}", "directory", directory)};
	enum fsd_phase phase;

	fsd_engine_begin(&w);
	assert_int_equal(look(&w, "old", "no", "running"), FSD_PHASE_UP);
	assert_int_equal(look(&w, service, policy, "running"), FSD_PHASE_UP);
	phase = look(&w, service, policy, "exited");
	assert_int_equal(look(&w, service, policy, "exited"), phase);
	fsd_workload_close(&w);
	return phase;
}

static void service_that_the_file_has_gained_fails(void **state)
{
	assert_int_equal(phase_after_crash("site", "no"), FSD_PHASE_ENDED);
}

static void service_that_the_engine_would_restart_fails(void **state)
{
	assert_int_equal(phase_after_crash("tool", "unless-stopped"), FSD_PHASE_ENDED);
}

static void tool_does_not_fail(void **state)
{
	assert_int_equal(phase_after_crash("tool", "no"), FSD_PHASE_STOPPED);
}

static int make_client(void **state)
{
	FILE *file = mkdtemp(directory) && !chdir(directory) ? fopen("docker", "we") : NULL;

	if (!file)
		return -1;
	fputs(client, file);
	return fclose(file) || chmod("docker", 0700) || setenv("PATH", directory, 1);
}

static int remove_client(void **state)
{
	return unlink("docker") || rmdir(directory);
}

int main(void)
{
	const struct CMUnitTest tests[] = {
		cmocka_unit_test(service_that_the_file_has_gained_fails),
		cmocka_unit_test(service_that_the_engine_would_restart_fails),
		cmocka_unit_test(tool_does_not_fail),
	};

	return cmocka_run_group_tests(tests, make_client, remove_client);
}
