/* Tells a command on another node which programs of this node use a database, or any file of the mount. */
#ifndef FUSEFS_DAEMON_APP_FILE_USERS_H
#define FUSEFS_DAEMON_APP_FILE_USERS_H

#include <jansson.h>
#include "mount/mount.h"

/* Answers the call {"name": "users", "database": KEY}. KEY is the XXH3 of the database's path in 16 hexadecimal digits, because
 * a path may not fit into a call. Without it, every open file counts. Returns {} if nothing is open, or else {"address": this
 * node's, "programs": their names as in mount/users.h, "is_supervised": whether a `run` would stop one}. For a database,
 * "programs" omits the supervised ones. [any thread that may wait] */
json_t *fsd_file_users_perform(struct fsd *fs, const json_t *call);

#endif
