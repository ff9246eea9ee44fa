/* See result.h. */
#include "setup/base/result.h"

#include <fcntl.h>
#include <stdio.h>
#include "base/escape.h"
#include "scope.h"

static int output_fd = -1;
static const char *blamed;

json_t *fsd_result(void)
{
	static json_t *result;

	if (!result)
		result = json_pack(
			"{s:b, s:n, s:b, s:b, s:b, s:n, s:n, s:[], s:n, s:n, s:n, s:[], s:[], "
			"s:[], s:[], s:[], s:n}",
			"ok", false, "reason", "dry_run", false, "changed", false, "rolled_back",
			false, "state", "mountpoint", "directories", "address", "failover_ready",
			"tour", "machines", "unused_files", "warnings", "steps", "messages",
			"database_bytes");
	if (!result)
		abort(); /* as fsd_setup_text() */
	return result;
}

void fsd_result_set(const char *key, json_t *value)
{
	json_object_set_new(fsd_result(), key, value ? value : json_null());
}

void fsd_result_add(const char *key, const char *text)
{
	json_t *string = json_string(text);
	AUTO_FREE char *escaped = string ? NULL : fsd_escaped(FSD_FOR_JSON, text);

	json_array_append_new(json_object_get(fsd_result(), key),
			      string ? string : json_string(escaped));
}

void fsd_result_blame(const char *reason)
{
	blamed = reason;
}

int fsd_result_take_stdout(void)
{
	AUTO_CLOSE const int null_fd = open("/dev/null", O_WRONLY | O_CLOEXEC);

	output_fd = fcntl(STDOUT_FILENO, F_DUPFD_CLOEXEC, STDERR_FILENO + 1);
	return null_fd < 0 || output_fd < 0 || dup2(null_fd, STDOUT_FILENO) < 0 ? -errno : 0;
}

int fsd_result_print(int code)
{
	AUTO_FREE char *text = NULL;

	fsd_result_set("ok", json_boolean(!code));
	fsd_result_set("reason", code ? json_string(blamed ? blamed : "failed") : NULL);
	/* Short lines of ASCII pass ssh.h unchanged. */
	text = json_dumps(fsd_result(), JSON_INDENT(2) | JSON_ENSURE_ASCII);
	if (!text)
		return -ENOMEM;
	return dprintf(output_fd, "%s\n", text) < 0 ? -errno : 0;
}
