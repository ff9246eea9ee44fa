/* The ways in which a node is started, and the commands that start it in the same way again. [any thread] */
#ifndef FUSEFS_BASE_STARTER_H
#define FUSEFS_BASE_STARTER_H

enum fsd_starter {
	FSD_BY_UNIT, /* dqlitefs@.service */
	FSD_BY_HAND, /* dqlitefs mount */
	FSD_BY_FSTAB,
	FSD_BY_MOUNT_UNIT, /* systemd.mount(5) */
	FSD_BY_MOUNT_TYPE, /* mount -t dqlitefs */
	FSD_BY_OTHER, /* whatever watches a daemon with --foreground, such as a container engine */
};

/* The stable name, as in the status. */
const char *fsd_starter_name(enum fsd_starter starter);

/* The reverse. Any other name gives `otherwise`. */
enum fsd_starter fsd_starter_named(const char *name, enum fsd_starter otherwise);

/* The options in the line of /etc/fstab for `mountpoint`, which is absolute and resolved; or NULL. The caller frees them. */
char *fsd_starter_fstab_options(const char *mountpoint);

/* Tells how the mount helper was called for `mountpoint`, which is absolute and resolved, by the files in /etc. */
enum fsd_starter fsd_starter_of_helper(const char *mountpoint);

/* The shell command that starts the stopped node of `mountpoint`, or with `is_restart` restarts the running one. The caller
 * frees it. NULL: there is none, or no memory. */
char *fsd_starter_command(enum fsd_starter starter, const char *mountpoint, bool is_restart);

#endif
