/* Opens and lookups that wait until the node has caught up. */
#ifndef FUSEFS_CATCH_UP_H
#define FUSEFS_CATCH_UP_H

#include "mount/mount.h"

struct fsd_catch_up;
struct fsd_pend;

/* NULL: out of memory. */
struct fsd_catch_up *fsd_catch_up_new(void);

/* The lookup or listing waits until the node has caught up. `is_known`: an earlier answer exists. Returns as
 * wrep_wait_ready(). */
int fsd_catch_up_wait(struct fsd_pend *pend, bool is_known);
/* The open or lookup has this result. Log a time-out, and note a failure of the node. `path` is that of the file, or
 * NULL. */
void fsd_catch_up_report(const struct fsd_pend *pend, const char *path, int result);

/* Why this node cannot answer what it does not know, and what to do; NULL: it has caught up. */
const char *fsd_opens_reason(struct fsd *fs);

/* Does an open that fails with this positive errno point to a fault of the node, rather than of one file or caller? */
bool fsd_opens_is_node_fault(int error);
/* Has an open of a database or side file failed with such an error since the last call? Then `name` gets the path of
 * the latest such database, relative to the mount. [any thread] */
bool fsd_opens_take_failure(struct fsd *fs, char name[WREP_PATH_MAX + 1]);

#endif
