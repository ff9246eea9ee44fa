/* The names of a mount point: that of its systemd units, and that which its operator knows.
 * Each `path` is an absolute, resolved mount point. [any thread] */
#ifndef FUSEFS_BASE_INSTANCE_H
#define FUSEFS_BASE_INSTANCE_H

#include <limits.h>
#include "base/escape.h"

#define FSD_UNITS_ETC "/etc/dqlitefs"
#define FSD_COMMON_MOUNTS "/var/lib/dqlitefs.mounts" /* see client/layout.h */
#define FSD_UNITS_ENABLED "/etc/systemd/system/multi-user.target.wants"

/* The instance name, as `systemd-escape --path` prints it. Returns `out`. The macro's result lasts until the end of the block. */
#define FSD_UNITS_INSTANCE_SIZE FSD_ESCAPED_SIZE(PATH_MAX)
#define FSD_UNITS_INSTANCE(path) fsd_units_instance(path, (char[FSD_UNITS_INSTANCE_SIZE]){0})
const char *fsd_units_instance(const char *path, char out[FSD_UNITS_INSTANCE_SIZE]);

/* The unit's name as a word for a shell: "dqlitefs-run@var-lib-app" for `kind` "dqlitefs-run". The caller frees it. NULL:
 * out of memory. */
char *fsd_units_word(const char *kind, const char *path);

/* The mount point as its operator knows it. A common one gives way to the first of its directories, once setup has moved them, if its
 * record is readable. Returns `name` or `path`. The macro's result lasts until the end of the block. */
#define FSD_DIRECTORY_NAME(path) fsd_directory_name(path, (char[PATH_MAX]){0})
const char *fsd_directory_name(const char *path, char name[PATH_MAX]);

/* That name as a word for a command in a remedy. Returns `out`. The macro's result lasts until the end of the block. */
#define FSD_DIRECTORY_WORD(path) fsd_directory_word(path, (char[FSD_SHELL_WORD_SIZE]){0})
const char *fsd_directory_word(const char *path, char out[FSD_SHELL_WORD_SIZE]);

#endif
