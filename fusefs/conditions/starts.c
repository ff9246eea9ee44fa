/* See starts.h. */
#include "conditions/starts.h"

#include <stdio.h>
#include <string.h>
#include "base/instance.h"
#include "base/starter.h"
#include "base/values.h"
#include "scope.h"

#define PLAIN_CHARACTERS "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789/._-"

static const json_t *own_start(const json_t *status)
{
	return json_array_get(fsd_at(status, "starts"), 0);
}

static const json_t *start_of(const json_t *status, const json_t *member)
{
	FSD_EACH(start, fsd_at(status, "starts"))
		if (json_equal(fsd_at(start, "node"), fsd_at(member, "node")))
			return start;
	return own_start(status);
}

static bool is_plain(const char *path)
{
	return path[0] == '/' && strlen(path) < PATH_MAX && !path[strspn(path, PLAIN_CHARACTERS)];
}

const char *fsd_start_mountpoint(const struct fsd_inquiry *q, const json_t *member)
{
	const json_t *start = start_of(q->status, member);
	const char *path = fsd_text_at(start, "mountpoint");

	return is_plain(path) && start != own_start(q->status) ? path : q->mountpoint;
}

/* The command that shows the end of the daemon log. The caller frees it. NULL: there is none. */
static char *log_command(const struct fsd_inquiry *q, const json_t *member, enum fsd_starter by)
{
	const json_t *start = start_of(q->status, member);
	AUTO_FREE char *path = fsd_bytes_of(fsd_at(start, "log"));
	AUTO_FREE char *unit = fsd_units_word("dqlitefs", fsd_start_mountpoint(q, member));
	char *command;
	int rv = -1;

	if (path && (is_plain(path) || start == own_start(q->status)))
		rv = asprintf(&command, "tail -n 50 %s", FSD_SHELL_WORD(path));
	else if (!path && unit && by == FSD_BY_UNIT)
		rv = asprintf(&command, "journalctl -n 50 -u %s", unit);
	return rv < 0 ? NULL : command;
}

static char *reload_command(const char *mountpoint)
{
	char *command;

	return asprintf(&command, "dqlitefs reload %s", FSD_SHELL_WORD(mountpoint)) < 0 ? NULL
											: command;
}

json_t *fsd_start_command(const struct fsd_inquiry *q, const json_t *member, const char *command)
{
	const json_t *start = start_of(q->status, member);
	const enum fsd_starter by =
		start ? fsd_starter_named(fsd_text_at(start, "by"), FSD_BY_OTHER) : FSD_BY_UNIT;
	const char *mountpoint = fsd_start_mountpoint(q, member);
	AUTO_FREE char *text = NULL;

	if (!strcmp(command, "{reload}"))
		text = fsd_flag_at(start, "reloads") ? reload_command(mountpoint)
						     : fsd_starter_command(by, mountpoint, true);
	else if (!strcmp(command, "{start}") || !strcmp(command, "{restart}"))
		text = fsd_starter_command(by, mountpoint, !strcmp(command, "{restart}"));
	else if (!strcmp(command,
			 "{remount}")) /* only the unit can stop a daemon without a mount */
		text = fsd_starter_command(by, mountpoint, by == FSD_BY_UNIT);
	else if (!strcmp(command, "{log}"))
		text = log_command(q, member, by);
	else
		return NULL;
	return text ? fsd_bytes_json(text) : json_null();
}

bool fsd_start_is_plain(const json_t *status)
{
	return json_is_false(fsd_at(own_start(status), "setup"));
}
