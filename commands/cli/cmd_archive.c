/* dqlitefs archive MOUNTPOINT DIR: reads the options, and runs the archiver. */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "backup/backup.h"
#include "backup/tree/libarchive.h"
#include "base/parse.h"
#include "base/paths.h"
#include "cli/command.h"
#include "cli/config.h"
#include "client/cli.h"
#include "client/client.h"

/* From the command line, or from a file. NULL or 0: not given. */
struct given {
	struct fsd_archiver_options options;
	const char *config;
	bool forgets;
};

static bool take_duration(const char *option, const char *text, uint64_t unit_ms, uint64_t *out)
{
	const struct fsd_duration_range range = {unit_ms, 1, 1000000 * unit_ms, false};

	return fsd_option_duration(option, text, &range, out);
}

static bool take_text(const char *option, const char *text, const char **out)
{
	*out = text;
	if (text[strspn(text, " \t")])
		return true;
	fsd_complain("--%s is empty: see 'dqlitefs help archive'", option);
	return false;
}

static bool take(struct given *g, int option, const char *value)
{
	switch (option) {
	case FSD_OPT_INTERVAL:
		return take_duration("interval", value, FSD_SECOND_MS, &g->options.interval_ms);
	case FSD_OPT_BASE_EVERY:
		return take_duration("base-every", value, FSD_HOUR_MS, &g->options.base_every_ms);
	case FSD_OPT_KEEP:
		return take_duration("keep", value, FSD_DAY_MS, &g->options.keep_ms);
	case FSD_OPT_COMMAND: /* an empty command would succeed, and the file be discarded */
		return take_text("command", value, &g->options.command);
	case FSD_OPT_LIST:
		return take_text("list", value, &g->options.list);
	case FSD_OPT_DELETE:
		return take_text("delete", value, &g->options.delete);
	case FSD_OPT_DIRECTORY:
		return take_text("directory", value, &g->options.dir);
	case FSD_OPT_CONFIG:
		return take_text("config", value, &g->config);
	case FSD_OPT_FORGET:
		g->forgets = true;
		return true;
	default:
		return false;
	}
}

// NOLINTNEXTLINE(readability-non-const-parameter): the signature is that of struct fsd_config
static bool take_of_file(void *arg, int option, char *value)
{
	if (option != FSD_OPT_CONFIG && option != FSD_OPT_FORGET)
		return take(arg, option, value);
	fsd_complain("that option belongs on the command line");
	return false;
}

/* The unit names the file after its instance, in which systemd has escaped the mount point (config.h). */
static bool read_config(const char *path, struct given *out)
{
	const struct fsd_config config = {fsd_command_find("archive"), take_of_file, out, NULL};
	char plain[PATH_MAX];

	if (access(path, F_OK) && snprintf(plain, sizeof(plain), "%s", path) < (int)sizeof(plain) &&
	    !fsd_unescape(plain))
		path = plain;
	return fsd_config_read(&config, path);
}

static uint64_t first_of(uint64_t given, uint64_t in_file, uint64_t otherwise)
{
	return given ? given : in_file ? in_file : otherwise;
}

static bool parse(int argc, char **argv, struct given *g, const char **mountpoint)
{
	struct fsd_archiver_options *o = &g->options;
	struct given file = {0};
	const char *arguments[2];
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1)
		if (!take(g, c, optarg))
			return false;
	if (g->config && !read_config(g->config, &file))
		return false;
	if (optind + 1 == argc && (o->dir || file.options.dir)) {
		arguments[0] = argv[optind];
		arguments[1] = o->dir ? o->dir : file.options.dir;
	} else if (optind + 1 == argc && g->config) {
		fsd_complain("%s names no directory for the archive: add 'directory = DIR'",
			     g->config);
		return false;
	} else if (!fsd_two_arguments(argc, argv, "MOUNTPOINT and a DIR", arguments)) {
		return false;
	} else if (o->dir) {
		fsd_complain("give either DIR or --directory");
		return false;
	}
	*mountpoint = arguments[0];
	o->dir = arguments[1];
	o->command = o->command ? o->command : file.options.command;
	o->interval_ms = first_of(o->interval_ms, file.options.interval_ms, 10 * FSD_SECOND_MS);
	o->base_every_ms = first_of(o->base_every_ms, file.options.base_every_ms, FSD_DAY_MS);
	o->keep_ms = first_of(o->keep_ms, file.options.keep_ms, 0);
	o->list = o->list ? o->list : file.options.list;
	o->delete = o->delete ? o->delete : file.options.delete;
	if (o->delete &&!(o->list && o->command && o->keep_ms))
		fsd_complain(
			"to expire uploaded files, give all of --command, --keep, --list and --delete");
	else if (o->list && !o->command)
		fsd_complain("--list prints the uploaded files: give --command too");
	else
		return true;
	return false;
}

/* Makes the daemon stop watching the archive in `dir`. 0, or -errno after a line. */
static int forget(const char *data, const char *dir)
{
	json_t *answer =
		fsd_client_call(data, json_pack("{s:s, s:o, s:b}", "command", "archive",
						"directory", fsd_bytes_json(dir), "forget", 1));
	const int rv = answer ? 0 : -EIO;

	json_decref(answer);
	return rv;
}

int fsd_cmd_archive(int argc, char **argv)
{
	char path[PATH_MAX], dir[PATH_MAX];
	struct fsd_mountinfo mount;
	struct given g = {0};
	const char *mountpoint;
	int rv;

	if (!parse(argc, argv, &g, &mountpoint))
		return FSD_EXIT_USAGE;
	if (fsd_client_hint_at_order(fsd_client_find_node(mountpoint, path, &mount), g.options.dir))
		return FSD_EXIT_FAILED;
	rv = fsd_path_resolve(g.options.dir, dir);
	if (g.forgets)
		return forget(mount.source, rv ? g.options.dir : dir) ? FSD_EXIT_FAILED : 0;
	if (fsd_client_wants_member(&mount))
		return FSD_EXIT_FAILED;
	if (rv) {
		fsd_complain("cannot open the directory %s: %s", g.options.dir, strerror(-rv));
		return FSD_EXIT_FAILED;
	}
	fsd_libarchive_load(); /* an archiver that stands by would miss it only at a failover */
	return fsd_archiver_run(&g.options, &mount, dir);
}
