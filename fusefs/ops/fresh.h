/* Requests that catch up with the cluster before they begin (reads.h). Lookups do that by themselves (lookup.c).
 *
 * The wait is bounded, and its outcome does not matter: a node that cannot catch up serves what it has.
 */
#ifndef FUSEFS_FRESH_H
#define FUSEFS_FRESH_H

#include "ops/request.h"

/* Thread `tid` has caught up in a lookup that has found the inode `ino`. [any thread] */
void fsd_fresh_looked_up(pid_t tid, uint64_t ino);

/* As fsd_request_begin(), for a request that reads the names in a directory. [request threads] */
void fsd_fresh_list(fuse_req_t req, const struct fsd_request_kind *kind,
		    const struct fsd_pend *args);
/* The same for an open of `args->ino`. [request threads] */
void fsd_fresh_open(fuse_req_t req, const struct fsd_request_kind *kind,
		    const struct fsd_pend *args);

/* Serves the queue fs->caught_up. */
void fsd_fresh_resume(struct fsd_pend *pend);

#endif
