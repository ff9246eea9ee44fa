/* dqlitefs restore: reads the options. */
#include "cli/cmd_restore.h"

#include <stdio.h>
#include <string.h>
#include "backup/tree/libarchive.h"
#include "cli/command.h"
#include "client/cli.h"

/* Takes the value of --only: one relative path, without "..", which a tree must not be asked for. False after an error
 * message. */
static bool parse_only(struct fsd_restore_request *request, const char *path)
{
	char framed[PATH_MAX];

	path += strncmp(path, "./", 2) ? 0 : 2;
	snprintf(framed, sizeof(framed), "/%s/", path);
	if (request->only || strstr(framed, "//") || strstr(framed, "/./") ||
	    strstr(framed, "/../")) {
		fsd_complain("--only %s: give one path, relative to the mount point", path);
		return false;
	}
	request->only = path;
	return true;
}

bool fsd_request_take(struct fsd_restore_request *request, int option, const char *value)
{
	if (option == FSD_OPT_LIST)
		request->from.list = value;
	if (option == FSD_OPT_FETCH)
		request->from.fetch = value;
	if (option == FSD_OPT_LINE)
		return fsd_moment_parse_line(value, &request->moment);
	return option != FSD_OPT_ONLY || parse_only(request, value);
}

bool fsd_request_is_whole(const struct fsd_restore_request *request)
{
	const struct fsd_source_place *from = &request->from;

	if (from->list ? from->fetch && from->list[0] && from->fetch[0] : !from->fetch)
		return true;
	fsd_complain("give both --list, a command that prints the archive's file names, and "
		     "--fetch, a command that copies the file named $1 to the path $2");
	return false;
}

static bool parse_options(int argc, char **argv, struct fsd_restore_options *a)
{
	int c;

	while ((c = fsd_next_option(argc, argv)) != -1) {
		const enum fsd_restore_mode mode = c == FSD_OPT_FORCE || c == FSD_OPT_EXACT
							   ? FSD_RESTORE_FORCE
						   : c == FSD_OPT_IF_EMPTY ? FSD_RESTORE_IF_EMPTY
						   : c == FSD_OPT_CHECK	   ? FSD_RESTORE_CHECK
						   : c == FSD_OPT_SPANS	   ? FSD_RESTORE_SPANS
									   : a->mode;

		if (c == '?' ||
		    (c == FSD_OPT_TO && !fsd_moment_parse("--to", optarg, &a->request.moment)) ||
		    !fsd_request_take(&a->request, c, optarg))
			return false;
		a->is_exact |= c == FSD_OPT_EXACT;
		if (a->mode && a->mode != mode) {
			fsd_complain("give only one of --force, --if-empty, --check and --spans%s",
				     a->is_exact ? "; --exact includes --force" : "");
			return false;
		}
		a->mode = mode;
		a->if_exists |= c == FSD_OPT_IF_EXISTS;
		a->wants_progress |= c == FSD_OPT_PROGRESS;
	}
	if (!fsd_request_is_whole(&a->request))
		return false;
	if (a->if_exists && a->mode != FSD_RESTORE_IF_EMPTY)
		fsd_complain("--if-exists needs --if-empty");
	else if (a->request.only && a->is_exact)
		fsd_complain("--exact is for a whole restore: give --force with --only");
	else if (a->request.only && a->mode && a->mode != FSD_RESTORE_FORCE)
		fsd_complain("--only cannot be combined with --if-empty, --check or --spans");
	else if (a->mode == FSD_RESTORE_SPANS && a->request.moment.kind != FSD_MOMENT_LAST)
		fsd_complain("--spans lists the whole archive: leave out --to");
	else
		return true;
	return false;
}

static bool parse(int argc, char **argv, struct fsd_restore_options *a)
{
	struct fsd_source_place *from = &a->request.from;
	const char *two[2];

	if (!parse_options(argc, argv, a))
		return false;
	if (a->mode == FSD_RESTORE_CHECK || a->mode == FSD_RESTORE_SPANS)
		return (from->fetch && optind == argc) ||
		       (from->dir = fsd_only_argument(argc, argv, "FILE or ARCHIVE"));
	if (from->fetch && optind + 1 == argc) {
		a->target = fsd_only_argument(argc, argv, "DIR or MOUNTPOINT");
		return a->target;
	}
	if (argc - optind > 2 && a->request.moment.kind != FSD_MOMENT_LAST) {
		fsd_complain(
			"restore has too many arguments: put the time of --to in quotes, as in "
			"--to '2 minutes ago'");
		return false;
	}
	if (!fsd_two_arguments(argc, argv, "FILE and a MOUNTPOINT", two))
		return false;
	from->dir = two[0];
	a->target = two[1];
	return true;
}

int fsd_cmd_restore(int argc, char **argv)
{
	struct fsd_restore_options a = {.request.moment.kind = FSD_MOMENT_LAST};

	if (!parse(argc, argv, &a))
		return FSD_EXIT_USAGE;
	fsd_libarchive_load();
	return fsd_restore(a);
}
