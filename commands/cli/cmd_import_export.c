/* dqlitefs import DIR MOUNTPOINT, and dqlitefs export MOUNTPOINT DIR */
#include <stdio.h>
#include <string.h>
#include "backup/access.h"
#include "backup/backup.h"
#include "base/paths.h"
#include "cli/command.h"
#include "cli/old_copy.h"
#include "client/cli.h"
#include "client/client.h"
#include "client/layout.h"
#include "scope.h"

int fsd_cmd_export(int argc, char **argv)
{
	const char *arguments[2];
	struct fsd_mountinfo mount;
	char path[PATH_MAX];

	if (fsd_next_option(argc, argv) != -1 ||
	    !fsd_two_arguments(argc, argv, "MOUNTPOINT and a DIR", arguments))
		return FSD_EXIT_USAGE;
	if (!strcmp(arguments[1], "-")) {
		fsd_complain(
			"export writes a directory: for standard output, use 'dqlitefs backup'");
		return FSD_EXIT_USAGE;
	}
	if (fsd_client_hint_at_order(fsd_client_find(arguments[0], path, &mount), arguments[1]) ||
	    fsd_client_wants_databases(&mount))
		return FSD_EXIT_FAILED;
	return fsd_export(&mount, arguments[1], (struct fsd_part){.below = ""});
}

/* The part of the mount that an import fills: the bound directory that was `named`, or all if `from` is an export of the
 * whole mount. */
static struct fsd_part part_for(const char *from, const char *named, const char *mountpoint)
{
	AUTO_FREE struct fsd_binding *all = fsd_layout_read(mountpoint);
	static char below[PATH_MAX + 1];
	char path[3 * PATH_MAX];

	for (const struct fsd_binding *b = all; b && b->path[0] && !b->is_left; b++) {
		if (fsd_path_resolve(named, path) || strcmp(path, b->path) != 0)
			continue;
		snprintf(below, sizeof(below), "%s/", b->source + strlen(mountpoint) + 1);
		snprintf(path, sizeof(path), "%s/%s", from, below);
		if (access(path, F_OK))
			return (struct fsd_part){.below = below};
	}
	return (struct fsd_part){.below = ""};
}

int fsd_cmd_import(int argc, char **argv)
{
	const char *arguments[2];
	struct fsd_mountinfo mount;
	char path[PATH_MAX];

	if (fsd_next_option(argc, argv) != -1 ||
	    !fsd_two_arguments(argc, argv, "DIR and a MOUNTPOINT", arguments))
		return FSD_EXIT_USAGE;
	if (fsd_client_hint_at_order(fsd_client_find(arguments[1], path, &mount), arguments[0]) ||
	    fsd_access_check(&mount, "import"))
		return FSD_EXIT_FAILED;

	const char *from = fsd_old_copy_find(arguments[0], mount.mountpoint);
	const int code = fsd_import(from, &mount, part_for(from, arguments[1], mount.mountpoint));

	fsd_old_copy_retire(from, mount.mountpoint, code == 0);
	return code;
}
