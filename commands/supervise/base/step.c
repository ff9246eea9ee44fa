/* See step.h. */
#include "supervise/base/step.h"

#include <fcntl.h>
#include <libgen.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include "base/child.h"
#include "base/systemd.h"
#include "base/text.h"
#include "durable.h"
#include "raftlog.h"
#include "scope.h"

#define EXIT_NOT_FOUND 127
#define FILE_MAX_BYTES 65536

int fsd_step_fail(struct fsd_workload *w, int rv, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	vsnprintf(w->error, sizeof(w->error), format, args);
	va_end(args);
	snprintf(w->public_error, sizeof(w->public_error), "%.*s", FSD_PUBLIC_ERROR_SIZE - 1,
		 w->error);
	return rv;
}

int fsd_step_fail_as(struct fsd_workload *w, int rv, const struct fsd_workload *other)
{
	memmove(w->error, other->error, sizeof(w->error));
	memmove(w->public_error, other->public_error, sizeof(w->public_error));
	return rv;
}

void fsd_step_warn(const struct fsd_workload *w, const char *format, ...)
{
	char text[FSD_ERRMSG_SIZE];
	va_list args;

	va_start(args, format);
	vsnprintf(text, sizeof(text), format, args);
	va_end(args);
	if (w->warn)
		w->warn(text);
}

/* Removes all variables from the environment but those that systemd sets for a unit of root. */
static void drop_variables(void)
{
	static const char *const kept[] = {"PATH=",  "HOME=", "USER=", "LOGNAME=",
					   "SHELL=", "LANG=", NULL};
	char **to = environ;

	for (char **from = environ; *from; from++)
		FSD_EACH_STRING(name, kept)
			if (!strncmp(*from, name, strlen(name)))
				*to++ = *from;
	*to = NULL;
}

/* In the child: sets the environment and the working directory of the call. Returns 0 or -errno. */
static int prepare(void *arg)
{
	const struct fsd_call *call = arg;

	/* With these, Podman leaves a container's monitor in our control group, and lets it speak for our unit. */
	unsetenv("INVOCATION_ID");
	unsetenv("NOTIFY_SOCKET");
	if (call->is_as_in_unit)
		drop_variables();
	if (call->directory) /* Compose files often bind ${PWD}/data */
		setenv("PWD", call->directory, 1);
	return chdir(call->directory ? call->directory : "/") ? -errno : 0;
}

/* Puts the command and the end of its errors, as one line, into the workload's `error`, and only the command into its
 * `public_error`. Returns `rv`. */
static int fail_with_output(struct fsd_workload *w, const char *const *words, int rv,
			    const struct fsd_child *child)
{
	AUTO_FREE char *all = strdup(child->errors);
	char *said = all ? fsd_text_trim(all) : NULL, command[FSD_STRV_LINE_SIZE];
	const size_t len = said ? strlen(said) : 0;

	fsd_step_fail(w, rv, "'%s' fails or hangs: run that to see why",
		      fsd_strv_line(words, command));
	if (!len || (child->code < 0 && !child->signal))
		return fsd_fail(w->error, rv, "'%s' failed: it %s", command, child->failure);
	for (char *at = said; (at = strchr(at, '\n'));)
		*at = ' ';
	if (len > FSD_STRV_LINE_SIZE)
		said += len - FSD_STRV_LINE_SIZE;
	return fsd_fail(w->error, rv, "'%s' failed: %s", command, said);
}

int fsd_step_ask(struct fsd_workload *w, struct fsd_call call, char **out)
{
	const int overdue_fd = call.is_start ? w->overdue_fd : 0;
	FSD_AUTO_CHILD struct fsd_child child = {.argv = call.words,
						 .prepare = prepare,
						 .arg = &call,
						 .timeout_ms = call.limit_ms ? call.limit_ms
									     : FSD_STEP_QUICK_MS,
						 .cancel_fd = call.is_cancellable ? w->cancel_fd
										  : overdue_fd,
						 .has_own_session = true};
	int rv = fsd_child_run(&child);

	fsd_systemd_reset_watchdog();
	if (out && !(*out = strdup(child.output)))
		return fsd_step_fail(w, -ENOMEM, "out of memory");
	if (child.code == EXIT_NOT_FOUND || rv == -EACCES || rv == -ENOTDIR)
		rv = -ENOENT;
	return rv ? fail_with_output(w, call.words, rv, &child) : 0;
}

int fsd_step_run(struct fsd_workload *w, struct fsd_call call)
{
	char command[FSD_STRV_LINE_SIZE];

	if (w->announce)
		w->announce(fsd_strv_line(call.words, command));
	return w->is_dry_run ? 0 : fsd_step_ask(w, call, NULL);
}

/* Announces a change to a file. Returns whether it is to be made, which is false in a dry run. */
static bool announce_file(const struct fsd_workload *w, const char *verb, const char *path)
{
	char step[PATH_MAX + 16];

	snprintf(step, sizeof(step), "%s %s", verb, path);
	if (w->announce)
		w->announce(step);
	return !w->is_dry_run;
}

bool fsd_step_file_has(const char *path, const char *text)
{
	AUTO_FREE char *found = NULL;

	return !fsd_text_read_file(path, FILE_MAX_BYTES, &found) && !strcmp(found, text);
}

/* Returns the error of a sync. A directory that cannot be made shows when the file is created. */
static int make_parents(const char *path)
{
	char parent[PATH_MAX];
	int rv = 0;

	for (const char *at = path; !rv && (at = strchr(at + 1, '/'));) {
		snprintf(parent, sizeof(parent), "%.*s", (int)(at - path), path);
		if (!mkdir(parent, 0755) && (rv = rlog_sync_parent(AT_FDCWD, parent)))
			rmdir(parent); /* so that the next attempt syncs it */
	}
	return rv;
}

int fsd_step_write(struct fsd_workload *w, const char *path, const char *text)
{
	char draft[PATH_MAX];
	int fd, rv;

	if (fsd_step_file_has(path, text) || !announce_file(w, "write", path))
		return 0;
	rv = make_parents(path);
	snprintf(draft, sizeof(draft), "%s~", path);
	rv = fd = rv ? rv : rlog_draft_open(AT_FDCWD, draft);
	if (fd >= 0)
		rv = rlog_draft_finish(AT_FDCWD, draft, path, fd,
				       fchmod(fd, 0644) || dprintf(fd, "%s", text) < 0 ? -errno
										       : 0);
	if (rv) /* no undo looks for the directory of a file that is missing */
		rmdir(dirname(draft));
	return rv ? fsd_step_fail(w, rv, "cannot write %s: %s", path, strerror(-rv)) : 0;
}

int fsd_step_remove(struct fsd_workload *w, const char *path)
{
	char copy[PATH_MAX];
	int rv;

	if (access(path, F_OK) || !announce_file(w, "remove", path))
		return 0;
	rv = rlog_remove_file(AT_FDCWD, path);
	if (rv)
		return fsd_step_fail(w, rv, "cannot remove %s: %s", path, strerror(-rv));
	snprintf(copy, sizeof(copy), "%s", path);
	rmdir(dirname(copy));
	return 0;
}
