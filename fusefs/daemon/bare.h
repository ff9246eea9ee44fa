/* What becomes of the bare directory, which is at the mount point while nothing is mounted (mount/beneath.h).
 *
 * The node that founds a cluster adopts its files, its owner and its mode. After every start the directory is empty and protected.
 * A start calls these functions in their order. Those that return int give 0, or -errno with one line in the start's `errmsg`.
 * [main thread]
 */
#ifndef FUSEFS_BARE_H
#define FUSEFS_BARE_H

#include "daemon/checks.h"

/* With the data directory locked, and before its identity is read: removes a node whose adoption was interrupted. */
int fsd_bare_discard_unfinished(struct fsd_start *st);

/* After the other checks: refuses a new node whose mount point has files that it must not take away. Changes nothing on
 * disk. It may add --xattrs to the options, so it comes before the choice of the mode. */
int fsd_bare_check(struct fsd_start *st);

/* Does this start import files? */
bool fsd_bare_imports(void);

/* Before the node is made: notes that an adoption has begun, and keeps other nodes from joining until fsd_bare_settle(). */
int fsd_bare_begin(struct fsd_start *st);

/* Adopts the directory while the mount is at the path `aside`. An import starts the daemon's threads, also that of revoked.h.
 * `start` is the struct fsd_start. */
int fsd_bare_adopt(void *start, const char *aside);

/* After a failure to mount. True: an import had begun, and the daemon is now shut down and its node removed. */
bool fsd_bare_abandon(struct fsd_start *st);

/* After the mount: moves the files aside, and protects the directory unless the options say otherwise. `fd` is fsd_beneath_open()'s
 * from before the mount, or its error; it is closed. */
void fsd_bare_settle(const struct fsd_start *st, int fd);

#endif
