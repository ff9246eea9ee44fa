/* What the daemon needs from the commands for the files of a bare mount point (daemon/bare.h). Each `mountpoint` is absolute and
 * resolved, and `fd` is the bare directory. [main thread] */
#ifndef FUSEFS_DAEMON_BARE_CALLS_H
#define FUSEFS_DAEMON_BARE_CALLS_H

#include <stdint.h>
#include <sys/stat.h>
#include "base/log.h"

struct fsd_bare_files {
	uint64_t state; /* changes with any of the files */
	bool has_xattrs;
};

struct fsd_bare_calls {
	/* Is it a directory such as /var/lib, whose files must stay? */
	bool (*is_of_system)(const char *mountpoint);
	/* Refuses while a program uses the unmounted directory. `is_forked`: the parent is the command that waits for the mount.
	 * 0, or -errno with one line. */
	int (*check_unused)(const char *mountpoint, bool is_forked, char errmsg[FSD_ERRMSG_SIZE]);
	struct fsd_bare_files (*survey)(int fd);
	/* As fstat(2), with a mode that admits nobody whom the directory's access control list keeps out. 0 or -errno. */
	int (*attributes)(int fd, struct stat *st);
	/* Moves the files aside, and writes the outcome for the operator to `line`. 0 or -errno. */
	int (*move_aside)(const char *mountpoint, int fd, bool is_imported,
			  char line[FSD_ERRMSG_SIZE]);
	/* Removes everything in a directory but the names `kept`, which end with NULL. 0 or -errno. */
	int (*clear)(int dir_fd, const char *const *kept);
};

/* Call it before the node starts. `calls` must last as long as the process. */
void fsd_bare_use(const struct fsd_bare_calls *calls);

#endif
