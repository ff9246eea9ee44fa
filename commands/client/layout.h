/* Where the directories of an application lie in its mount, as the record of `setup` on this machine tells.
 *
 *   the application's path     is a bind of
 *   /var/cache/app             MOUNT/directories/var-cache-app          if MOUNT is in FSD_COMMON_MOUNTS
 *                              MOUNT/.bound-by-dqlitefs/var-cache-app   if MOUNT is a directory of the application itself
 *   /var/cache/app/tmp/big     /var/cache/app.local/tmp-big             a *left* folder, which stays on each machine
 *
 * Only root may enter the folder of the sources (sources.h), because the old paths may have had private parents.
 * A source gets its name when
 * its import is complete. Paths are absolute and resolved. Only root can read a record. [main thread]
 */
#ifndef COMMANDS_CLIENT_LAYOUT_H
#define COMMANDS_CLIENT_LAYOUT_H

#include <jansson.h>
#include <limits.h>
#include "base/bound_folder.h"
#include "base/instance.h"

#define FSD_LAYOUT_DRAFT ".setup-draft" /* ends the name of an incomplete source */

struct fsd_binding {
	char path[PATH_MAX], source[PATH_MAX];
	bool is_left;
	bool is_ready; /* setup has moved its files */
};

/* The bindings of a mount point, left folders last, as a new array that ends with an empty `path`. NULL: out of memory. */
struct fsd_binding *fsd_layout_read(const char *mountpoint);

/* From now on, this process takes `record` for that of `mountpoint`, which must last. Steals the reference. */
void fsd_layout_assume(const char *mountpoint, json_t *record);

/* The name of the folder of the sources, at the top of the mount. */
const char *fsd_layout_folder(const char *mountpoint);

/* Would a common mount keep the directory `path` under the relative `name`? */
bool fsd_layout_is_common_name(const char *name, const char *path);

/* Does `path` lie in the mount point, or in a directory that is bound from there? Touches neither. */
bool fsd_layout_covers(const char *mountpoint, const char *path);

/* If a record has `path` as a bound directory, replaces it with the mount point, and returns true. Without `at_any_stage`, that
 * record's node must exist. */
bool fsd_layout_find(char path[PATH_MAX], bool at_any_stage);

/* fsd_path_resolve() for the MOUNTPOINT of a command, for which each bound directory may stand. 0 or -errno. */
int fsd_layout_resolve(const char *given, char out[PATH_MAX]);

#endif
