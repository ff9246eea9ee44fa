/* Finds the databases that a copy must not read through the mount. Without WAL mode a reader keeps writers out, and a writer
 * without a busy timeout then fails. */
#ifndef COMMANDS_BACKUP_WRITERS_H
#define COMMANDS_BACKUP_WRITERS_H

#include <jansson.h>
#include "mount/mountinfo.h"

/* A new set of names: the databases of `listed`, as in the daemon's status, that are not in WAL mode, and that an application
 * on this machine has open for writing. `root_fd` is the top of the mount. A process that /proc does not show is missed. */
json_t *fsd_writers_to_spare(const struct fsd_mountinfo *mount, int root_fd, const json_t *listed);

#endif
