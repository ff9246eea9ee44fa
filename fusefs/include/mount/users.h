/* Finds the processes that keep a node from stopping or a file from being replaced, and words that for an operator.
 *
 * A process is matched by the device of its files. So it is found through any bind mount, in any mount namespace, and also
 * after a lazy unmount. The daemon and its guard do not count. No file system is asked. [any thread, holding no lock]
 */
#ifndef FUSEFS_MOUNT_USERS_H
#define FUSEFS_MOUNT_USERS_H

#include <stddef.h>
#include <sys/stat.h>
#include <sys/types.h>

#define FSD_USERS_SIZE 1024

struct fsd_user_list {
	unsigned count;
	char names[FSD_USERS_SIZE / 2]; /* "bash (pid 12), sqlite3 (pid 34) and 5 more" */
};

struct fsd_users {
	/* Processes with a descriptor, a mapping, or their working or root directory there: */
	struct fsd_user_list supervised; /* those that a `dqlitefs run` would stop */
	struct fsd_user_list others;
	/* Those of both lists with an open regular file, which the daemon serves after an unmount. */
	struct fsd_user_list with_files;
	bool has_container; /* among `others`; its engine hides who has started it */
};

/* Lists the processes that use the file system with the minor number `device`. A process that /proc does not show is
 * missing. */
void fsd_users_find(unsigned device, struct fsd_users *out);

/* As fsd_users_find(), for the processes that have one `file` of a mount open. */
void fsd_users_of_file(const struct stat *file, struct fsd_users *out);

/* Writes why the daemon of an unmounted node still runs, and a safe remedy, into `out` (FSD_USERS_SIZE bytes suffice).
 * Returns whether it has found a process with open files. */
bool fsd_users_explain_daemon(pid_t daemon, char *out, size_t size);

#endif
