/* dqlitefs settings MOUNTPOINT [OPTIONS]: print or change the values that all members share. */
#include <stdio.h>
#include "base/mode_values.h"
#include "cli/command.h"
#include "cli/shared_options.h"
#include "client/client.h"

/* False after a complaint. */
static bool parse(int argc, char **argv, json_t *values)
{
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1)
		if (!fsd_shared_option_take(c, optarg, values))
			return false;
	if (fsd_shared_options_are_single(values) && !fsd_at(values, FSD_MODE_LOCKS))
		json_object_set_new(values, FSD_MODE_LOCKS, json_string("node"));
	return fsd_shared_options_expand(values, NULL);
}

static const char *mode_of(const json_t *values)
{
	if (fsd_says_at(values, FSD_MODE_FOLLOW, "off"))
		return "single";
	return fsd_at(values, FSD_MODE_FOLLOW) ? "all" : NULL;
}

static void print_value(const char *name, const char *value)
{
	printf("%-17s %s\n", name, value ? value : "not stored: each node uses its own option");
}

static void print(const json_t *answer)
{
	json_auto_t *values = fsd_mode_valid(fsd_at(answer, "values"));
	char shown[FSD_SHOWN_SIZE];

	print_value("mode", mode_of(values));
	for (const char *const *name = fsd_mode_names; *name; name++)
		print_value(*name, fsd_string_at(values, *name));
	FSD_EACH(address, fsd_at(answer, "restart")) {
		json_auto_t *member = json_pack("{s:O}", "address", address);

		printf("restart %s, which does not run with these settings yet\n",
		       fsd_client_text(member, "address", shown));
	}
	if (fsd_flag_at(answer, "changing"))
		printf("The previous mode lasts until every member runs with the new one. Until then, "
		       "a restarted node serves no files.\n");
}

int fsd_cmd_settings(int argc, char **argv)
{
	json_auto_t *values = json_object();
	json_auto_t *state = NULL;
	json_auto_t *answer = NULL;
	const char *mountpoint =
		parse(argc, argv, values) ? fsd_only_argument(argc, argv, "MOUNTPOINT") : NULL;
	struct fsd_mountinfo mount;
	char path[PATH_MAX];

	if (!mountpoint)
		return FSD_EXIT_USAGE;
	if (fsd_client_find_node(mountpoint, path, &mount))
		return FSD_EXIT_FAILED;
	state = fsd_client_call(mount.source, json_pack("{s:s}", "command", "catch_up"));
	if (state && !fsd_flag_at(state, "current"))
		fsd_complain(
			"this node reaches no leader, or is catching up, so nothing has changed: see 'dqlitefs status'");
	if (fsd_flag_at(state, "current"))
		answer = fsd_client_call(mount.source, json_pack("{s:s, s:O}", "command",
								 "settings", "values", values));
	if (!answer)
		return FSD_EXIT_FAILED;
	print(answer);
	return fflush(stdout) ? FSD_EXIT_FAILED : 0;
}
