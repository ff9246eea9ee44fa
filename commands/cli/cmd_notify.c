/* dqlitefs notify MOUNTPOINT: the command line. The folder notify/ does the work. */
#include <errno.h>
#include <string.h>
#include <unistd.h>
#include "base/text.h"
#include "cli/command.h"
#include "cli/config.h"
#include "client/cli.h"
#include "client/layout.h"
#include "mount/mountinfo.h"
#include "notify/notify.h"

static bool take_setting(void *arg, int option, char *value)
{
	static const struct fsd_duration_range range = {FSD_SECOND_MS, FSD_SECOND_MS, FSD_HOUR_MS,
							false};
	struct fsd_notify_options *o = arg;

	switch (option) {
	case FSD_OPT_COMMAND:
		o->command = fsd_text_skip_blanks(value);
		if (!o->command[0])
			fsd_complain("--command is empty: give a command that sends the message");
		return o->command[0];
	case FSD_OPT_DELAY:
		return fsd_option_duration("delay", value, &range, &o->delay_ms);
	case FSD_OPT_TIMEOUT:
		return fsd_option_duration("timeout", value, &range, &o->timeout_ms);
	case '?':
		return false;
	default:
		fsd_complain("this file takes only 'command', 'delay' and 'timeout'");
		return false;
	}
}

static bool parse(int argc, char **argv, struct fsd_notify_options *o, bool *is_test)
{
	const struct fsd_config file = {.command = fsd_command_find("notify"),
					.take = take_setting,
					.arg = o};
	const char *config = NULL;

	for (int c; (c = fsd_next_option(argc, argv)) != -1;) {
		if (c == FSD_OPT_CONFIG)
			config = optarg;
		else if (c == FSD_OPT_TEST)
			*is_test = true;
		else if (!take_setting(o, c, optarg))
			return false;
	}
	o->mountpoint = fsd_only_argument(argc, argv, "MOUNTPOINT");
	if (o->mountpoint && config) {
		const struct fsd_notify_options given = *o;

		if (!fsd_config_read(&file, config))
			return false;
		o->command = given.command ? given.command : o->command;
		o->delay_ms = given.delay_ms ? given.delay_ms : o->delay_ms;
		o->timeout_ms = given.timeout_ms ? given.timeout_ms : o->timeout_ms;
	}
	return o->mountpoint;
}

/* Resolves `given` into `path`, which must exist. A mount may hang, so it is not touched. Returns 0 or -errno. */
static int find_mountpoint(const char *given, char path[PATH_MAX])
{
	struct fsd_mountinfo mount;
	const int rv = fsd_layout_resolve(given, path);

	if (rv || !fsd_mountinfo_at(path, &mount))
		return rv;
	return access(path, F_OK) ? -errno : 0;
}

int fsd_cmd_notify(int argc, char **argv)
{
	struct fsd_notify_options o = {0};
	char path[PATH_MAX];
	bool is_test = false;
	int rv;

	if (!parse(argc, argv, &o, &is_test))
		return FSD_EXIT_USAGE;
	if (!is_test && !o.command) {
		fsd_complain(
			"notify needs --command COMMAND or --test: see 'dqlitefs help notify'");
		return FSD_EXIT_USAGE;
	}
	if (geteuid()) {
		fsd_complain("notify needs root: run it with sudo");
		return FSD_EXIT_FAILED;
	}
	rv = find_mountpoint(o.mountpoint, path);
	if (rv) {
		fsd_complain("cannot find %s (%s): give a node's mount point", o.mountpoint,
			     strerror(-rv));
		return FSD_EXIT_FAILED;
	}
	o.mountpoint = path;
	o.delay_ms = o.delay_ms ? o.delay_ms : FSD_MINUTE_MS;
	o.timeout_ms = o.timeout_ms ? o.timeout_ms : FSD_MINUTE_MS / 2;
	if (is_test)
		return fsd_notify_test(&o) ? 0 : FSD_EXIT_FAILED;
	fsd_notify_watch(&o);
	return 0;
}
