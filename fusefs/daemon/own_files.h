/* Keeps the files in DATA/.dqlitefs that the next start needs, when a cleaner or a virus scanner removes or empties them.
 *
 * A task checks them regularly, and writes lost ones again. raftlog repairs its own (log_check.h), and so does walrepl.
 */
#ifndef FUSEFS_DAEMON_OWN_FILES_H
#define FUSEFS_DAEMON_OWN_FILES_H

#include <jansson.h>
#include "daemon/server.h"

/* Creates the control socket, as fsd_control_listen(). */
typedef int fsd_listen_fn(int state_fd, char errmsg[FSD_ERRMSG_SIZE]);

/* Starts the task. `control` serves the socket `control_fd`, and must run until fsd_own_files_stop(). [main thread] */
void fsd_own_files_start(struct fsd *fs, struct fsd_server *control, int control_fd,
			 fsd_listen_fn *listen_fn);

/* Stops the task after a last check, and gives a repair some seconds. [main thread] */
void fsd_own_files_stop(struct fsd *fs);

/* The path below DATA of a file that the last check has found lost, or NULL. The text is static. [any thread] */
const char *fsd_own_files_lost(void);

/* Checks now, for `verify`. Returns a new object: {} if all files are there, {"lost": PATH}, or {"fails": TEXT} if the node
 * cannot tell. [any thread that may wait] */
json_t *fsd_own_files_perform(struct fsd *fs);

/* The empty directory in DATA/.dqlitefs that has the owner and mode of the mounted directory. */
#define FSD_TOP_DIR "top"

/* Creates that directory with the owner and mode of `like`, whole or not at all. Returns its descriptor, or -errno. */
int fsd_own_files_make_top(const struct fsd *fs, const struct stat *like);

#endif
