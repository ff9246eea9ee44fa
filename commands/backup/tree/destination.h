/* The directories into which commands may write their results.
 *
 * A file that appears in a data directory behind the daemon's back damages a database, and a copy into the mount that is
 * being copied reads its own output. Both are refused. The checks work on descriptors, so they hold for the directory that
 * is then written to, by whatever name it was reached. Another user's link cannot redirect root (client/safe_path.h).
 */
#ifndef COMMANDS_DESTINATION_H
#define COMMANDS_DESTINATION_H

#include <limits.h>
#include <sys/types.h>
#include "mount/mountinfo.h"

/* Is the directory `dir_fd` itself the data directory of a node, running or not? */
bool fsd_is_data_directory(int dir_fd);

/* Is the directory `dir_fd` the one at `path`, or beneath it? */
bool fsd_directory_is_within(int dir_fd, const char *path);

/* Is the directory `dir_fd` in any dqlitefs mount? */
bool fsd_directory_is_in_a_mount(int dir_fd);

/* May a command write into the directory `dir_fd`? `shown` is the path that the user gave. `source` is the mount that the
 * command reads, or NULL. 0, or -EINVAL after an error message. */
int fsd_destination_check(int dir_fd, const char *shown, const struct fsd_mountinfo *source);

/* Open the directory `path` and check it. A missing one is created with `mode`, along with its missing parents, after the
 * nearest directory above has passed the check. A descriptor, or -errno after an error message. */
int fsd_destination_open(const char *path, mode_t mode, const struct fsd_mountinfo *source);

/* Open the directory that holds `path`, which need not exist. `name` gets the last part. A descriptor, or -errno. */
int fsd_parent_open(const char *path, char name[NAME_MAX + 1]);

/* Open the directory `path`, or else the nearest one above it. `missing` gets the rest of the path. A descriptor, or -errno. */
int fsd_nearest_directory_open(const char *path, char missing[PATH_MAX]);

/* Open the root directory of `mount`, and make sure that the path still leads to that mount. A descriptor, or -errno after
 * a line on stderr. */
int fsd_mount_root_open(const struct fsd_mountinfo *mount);

#endif
