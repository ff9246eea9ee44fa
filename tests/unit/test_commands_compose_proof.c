/* Which settings of a Compose project count for its checksum. */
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

#include "supervise/base/proof.h"
#include "supervise/containers/compose.h"
#include "supervise/workload.h"

/* Stands in for Docker and Compose. The project has one service, and no container. */
static const char client[] =
	"#!/bin/sh\n"
	"case $* in\n"
	"*config) printf 'services:\\n  site:\\n    image: a\\n    volumes:\\n    - %s:/data\\n%s\\n' \"$PWD\" \"$SETTING\" ;;\n"
	"image*) echo '[{\"Id\": \"sha256:1\"}]' ;;\n"
	"esac\n";

static char directory[] = "/var/tmp/compose-proof-XXXXXX";

/* The checksum with this line among the settings of a service, or -errno. */
static long checksum_with(const char *setting)
{
	struct fsd_workload w = {.kind = &fsd_kind_compose,
				 .engine = "docker",
				 .tool = fsd_strv_copy(FSD_STRV("docker", "compose")),
				 .memory = json_pack("{s:s}", "directory", directory)};
	struct fsd_fingerprint f = {0};
	int rv;

	assert_non_null(realpath(directory, w.mountpoint));
	setenv("SETTING", setting, 1);
	rv = fsd_compose_prove(&w, &f);
	if (rv)
		print_message("%s\n", w.error);
	fsd_workload_close(&w);
	return rv ? rv : f.checksum;
}

static void checksum_is_that_of_the_previous_release(void **state)
{
	assert_true(checksum_with("    command: sh") >= 0);
	assert_int_not_equal(checksum_with("    command: sh"), checksum_with(""));
	assert_int_equal(checksum_with("    command:\n    - sh\n    - |\n      a\n      b"),
			 checksum_with("    command: sh"));
	assert_int_equal(checksum_with("    environment:\n      A: |\n        a\n        b"),
			 checksum_with(""));
	assert_int_equal(checksum_with("    entrypoint: []"),
			 checksum_with("    entrypoint: '[]'"));
}

static void project_that_is_no_yaml_fails_the_proof(void **state)
{
	assert_int_equal(checksum_with("    command: *undefined"), -EPROTO);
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
		cmocka_unit_test(checksum_is_that_of_the_previous_release),
		cmocka_unit_test(project_that_is_no_yaml_fails_the_proof),
	};

	return cmocka_run_group_tests(tests, make_client, remove_client);
}
