/* For mount(8) and /etc/fstab: the program, called as mount.dqlitefs. */
#ifndef COMMANDS_CLI_MOUNT_HELPER_H
#define COMMANDS_CLI_MOUNT_HELPER_H

#include <jansson.h>

/* ---- the options -------------------------------------------------------------------------------- */

/* Translates the option list of fstab(5) and mount(8) into a command line of `dqlitefs mount`. */

#define FSD_FSTAB_ARGUMENTS_MAX 256

struct fsd_fstab {
	/* Ends with NULL. The strings are allocated, and live as long as the process. */
	char *argv[FSD_FSTAB_ARGUMENTS_MAX + 1];
	int argc;
	unsigned long flags; /* the per-mount flags of mount(2) that the options select */
	bool remount;
	bool foreground;
	bool has_node_options; /* any that a running daemon cannot change */
	const char *data;      /* the value of data=, or NULL */
	const char *unknown;   /* the last option that is left for libfuse to judge, or NULL */
};

/* Starts a command line that has no options. False after an error message. */
bool fsd_fstab_init(struct fsd_fstab *line);

/* Appends the options in `list`, which is overwritten. Commas separate them, except between double
 * quotes. With `sloppy` (mount -s) an unknown option is dropped with a warning; otherwise it is
 * left for libfuse to accept or refuse. False after an error message. */
bool fsd_fstab_add_options(struct fsd_fstab *line, char *list, bool sloppy);

/* Appends the node's options in the mount point's line of /etc/fstab to a list of words (daemon/last_mount.h), without the mount
 * flags. False after an error message. */
bool fsd_fstab_node_options(const char *mountpoint, json_t *words);

/* ---- the program -------------------------------------------------------------------------------- */

bool fsd_is_mount_helper(const char *program);
/* The main() of mount(8)'s helper, whose arguments are DATA MOUNTPOINT [-o OPTIONS]. */
int fsd_mount_helper(int argc, char **argv);

#endif
