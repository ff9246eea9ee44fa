/* Asks the machine's package manager, dpkg or rpm, for the owners of paths, and for the versions and files of packages.
 *
 * Without either, no path has an owner and nothing is installed. Versions go into stored marks (base/outdated.h), so their spelling never
 * changes. An int is 0, or -errno with a line in the workload's `error`. Lists are appended to, and the caller frees them. [main thread]
 */
#ifndef COMMANDS_SUPERVISE_BASE_PACKAGES_H
#define COMMANDS_SUPERVISE_BASE_PACKAGES_H

#include <stdint.h>
#include "supervise/base/workload.h"

enum fsd_package_manager { FSD_PACKAGES_NONE, FSD_PACKAGES_DPKG, FSD_PACKAGES_RPM };

/* The manager whose database describes this machine; dpkg if both have one. Runs no program. */
enum fsd_package_manager fsd_packages_manager(void);

/* A number that changes with every package. Runs no program. */
uint64_t fsd_packages_stamp(void);

/* ---- single packages ---------------------------------------------------------------------------- */

/* Appends the packages that have `path` to `groups`, as one string "A, B". With `has_alias`, the same path with or without /usr counts
 * too, and may add another string. dpkg takes *, ? and [ in `path` for a pattern. */
int fsd_packages_owners(struct fsd_workload *w, const char *path, bool has_alias,
			const char ***groups);

/* Unless `*name` is set, sets it to the only package that has `path`. The caller frees it. It stays NULL without such a package. */
int fsd_packages_find(struct fsd_workload *w, const char *path, char **name);

/* Appends a line "STATE NAME VERSION" for each of the `names`. STATE is dpkg's word; rpm has only "installed". Fails if rpm
 * lists several versions of a package. */
int fsd_packages_versions(struct fsd_workload *w, const char *const *names, const char ***lines);

/* Appends a line "STATE NAME NEEDS" for each package whose name matches the glob `pattern`, in the order of the names. NEEDS has the
 * names of its dependencies, among other words. Any of FSD_PACKAGES_BLANKS separate the words. */
#define FSD_PACKAGES_BLANKS " ,:("
int fsd_packages_needs(struct fsd_workload *w, const char *pattern, const char ***lines);

/* Appends the paths that a package has installed. */
int fsd_packages_files(struct fsd_workload *w, const char *name, const char ***paths);

/* ---- all packages ------------------------------------------------------------------------------- */

/* Returns {"stamp": fsd_packages_stamp() at that time, "all": {"NAME VERSION": true}}, borrowed until the next call. It is read again only
 * after a change. If rpm fails or may not be asked, the result is NULL. A change during the read is no failure. */
json_t *fsd_packages_read(void);

/* As fsd_packages_read(), but returns the previous list instead of NULL, if there is one. */
json_t *fsd_packages_installed(void);

/* Does that list describe the present? */
bool fsd_packages_are_current(const json_t *installed);

/* For a process that must not wait for rpm: it asks no more, and takes `installed`, which one of its children has read. That may be
 * NULL or empty. Its children inherit the list, and do ask. */
void fsd_packages_adopt(json_t *installed);

#endif
