/* The operations of a mount with --reads=strict. */
#ifndef FUSEFS_OPS_STRICT_H
#define FUSEFS_OPS_STRICT_H

#include "mount/fuse.h"

/* Returns a table that is like `ops`, except that reads wait while the node is stale. Both tables last as long as the process.
 * [main thread, once] */
const struct fuse_lowlevel_ops *fsd_strict_ops(const struct fuse_lowlevel_ops *ops);

#endif
