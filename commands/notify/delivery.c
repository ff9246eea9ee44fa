/* See delivery.h. */
#include "notify/delivery.h"

#include <signal.h>
#include <stdio.h>
#include <sys/wait.h>
#include "base/child.h"
#include "base/json.h"
#include "scope.h"

#define EXIT_NOT_FOUND 127

/* In the child: puts the message into the environment. Returns 0 or -ENOMEM. */
static int export_message(void *message)
{
	AUTO_FREE char *json = json_dumps(message, JSON_COMPACT);

	signal(SIGPIPE, SIG_DFL);
	if (!json || setenv("DQLITEFS_SUBJECT", fsd_text_at(message, "subject"), 1) ||
	    setenv("DQLITEFS_VERDICT", fsd_text_at(message, "verdict"), 1) ||
	    setenv("DQLITEFS_JSON", json, 1))
		return -ENOMEM;
	return 0;
}

bool fsd_notify_deliver(const char *command, const json_t *message, uint64_t timeout_ms,
			char error[FSD_NOTIFY_ERROR_SIZE])
{
	struct fsd_child child = {.argv = (const char *const[]){"sh", "-c", command, NULL},
				  .program = "/bin/sh",
				  .prepare = export_message,
				  .arg = (void *)message,
				  .input = fsd_text_at(message, "text"),
				  .output_fd = STDOUT_FILENO,
				  .errors_fd = STDERR_FILENO,
				  .timeout_ms = timeout_ms,
				  .has_own_session = true};
	const int rv = fsd_child_run(&child);

	while (waitpid(-1, NULL, WNOHANG) > 0) /* killed commands that hung on a dead disk */
		;
	snprintf(error, FSD_NOTIFY_ERROR_SIZE, "%s%s", child.failure,
		 child.code == EXIT_NOT_FOUND ? " (command not found)" : "");
	return !rv;
}
