/* See starter.h. */
#include "base/starter.h"

#include <mntent.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>
#include "base/instance.h"
#include "base/paths.h"
#include "scope.h"

static const struct {
	const char *name;
	const char *mount; /* the words before the mount point; NULL: systemctl, or no command */
} starters[] = {
	[FSD_BY_UNIT] = {"unit", NULL},
	[FSD_BY_HAND] = {"hand", "dqlitefs mount"},
	[FSD_BY_FSTAB] = {"fstab", "mount"},
	[FSD_BY_MOUNT_UNIT] = {"mount-unit", NULL},
	[FSD_BY_MOUNT_TYPE] = {"mount-type", "mount -t dqlitefs none"},
	[FSD_BY_OTHER] = {"other", NULL},
};

const char *fsd_starter_name(enum fsd_starter starter)
{
	return starters[starter].name;
}

enum fsd_starter fsd_starter_named(const char *name, enum fsd_starter otherwise)
{
	for (enum fsd_starter starter = 0; starter <= FSD_BY_OTHER; starter++)
		if (!strcmp(name, starters[starter].name))
			return starter;
	return otherwise;
}

char *fsd_starter_fstab_options(const char *mountpoint)
{
	FILE *table = setmntent("/etc/fstab", "re");
	char text[2 * PATH_MAX], path[PATH_MAX];
	struct mntent line;
	bool is_found = false;

	if (!table)
		return NULL;
	while (!is_found && getmntent_r(table, &line, text, sizeof(text)))
		is_found = strstr(line.mnt_type, "dqlitefs") &&
			   !fsd_path_resolve(line.mnt_dir, path) && !strcmp(path, mountpoint);
	endmntent(table);
	return is_found ? strdup(line.mnt_opts) : NULL;
}

enum fsd_starter fsd_starter_of_helper(const char *mountpoint)
{
	char *options = fsd_starter_fstab_options(mountpoint);
	const enum fsd_starter otherwise = options ? FSD_BY_FSTAB : FSD_BY_MOUNT_TYPE;
	char unit[FSD_UNITS_INSTANCE_SIZE + 32];

	free(options);
	/* systemd prefers such a file to a line of fstab. */
	snprintf(unit, sizeof(unit), "/etc/systemd/system/%s.mount",
		 FSD_UNITS_INSTANCE(mountpoint));
	return access(unit, F_OK) ? otherwise : FSD_BY_MOUNT_UNIT;
}

char *fsd_starter_command(enum fsd_starter starter, const char *mountpoint, bool is_restart)
{
	AUTO_FREE char *unit = fsd_units_word("dqlitefs", mountpoint);
	const char *mount = starters[starter].mount, *word = FSD_SHELL_WORD(mountpoint);
	char *command;
	int rv;

	if (starter == FSD_BY_OTHER || !unit)
		return NULL;
	if (!mount) /* systemctl(1) takes a mount point for its mount unit */
		rv = asprintf(&command, "systemctl %s %s", is_restart ? "restart" : "start",
			      starter == FSD_BY_UNIT ? unit : word);
	else if (is_restart)
		rv = asprintf(&command, "dqlitefs umount %s && %s %s", word, mount, word);
	else
		rv = asprintf(&command, "%s %s", mount, word);
	return rv < 0 ? NULL : command;
}
